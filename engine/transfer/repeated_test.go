package transfer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

type (
	chat struct{ Last string }
	said struct{ Text string }
)

func (e said) Apply(c *chat, _ savepoint.Meta) error {
	c.Last = e.Text
	return nil
}

// A repeated copy finds changes that add no record, and reads the feed only for a rewritten log.
func TestCopy_Repeated(t *testing.T) {
	ctx, store, to := t.Context(), memory.New(), memory.New()
	db, err := savepoint.Open("chats", &savepoint.Options{Engine: store, NoVerify: true})
	require.NoError(t, err)
	defer db.Close()
	chats, err := savepoint.Register(db, savepoint.Kind[chat]{Name: "chat", Events: savepoint.Events[chat]{"said": said{}}, Unrecorded: true})
	require.NoError(t, err)
	ok := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	talk := func(id string) {
		ok(chats.Append(ctx, id, said{"secret"}))
		ok(chats.Append(ctx, id, said{"bye"}))
	}
	copiesOne := func() (readFeed bool) {
		t.Helper()
		rep, err := Copy(ctx, faulty.WrapMemory(store, faulty.Fault{Before: func(c faulty.Call) error {
			readFeed = readFeed || c.Method == "Feed"
			return nil
		}}), to, nil)
		require.NoError(t, err)
		require.EqualValues(t, 1, rep.Copied)
		return readFeed
	}
	talk("old")
	require.False(t, copiesOne())
	ok(chats.Compact(ctx, "old", savepoint.AtSeq(1)))
	require.True(t, copiesOne())
	_, err = to.Feed(ctx, 0, 1, func(r engine.Record) error { return r.Err })
	require.ErrorIs(t, err, engine.ErrTrimmed)

	talk("new")
	require.False(t, copiesOne())
	ok(nil, chats.Purge(ctx, "new"))
	talk("new")
	copiesOne()
	ok(chats.Snapshot(ctx, "new"))
	copiesOne()
	ok(chats.Snapshot(ctx, "new", savepoint.Tag("round", "1")))
	copiesOne()
	ok(nil, chats.Redact(ctx, "new", []uint64{1}, func(r *savepoint.Record[chat]) error {
		r.Event = said{"removed"}
		return nil
	}))
	copiesOne()
}
