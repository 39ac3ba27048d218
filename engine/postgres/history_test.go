package postgres_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestHistory_Failover promotes a standby that has all of the shard "kept", and lacks the end of
// the shard "lost".
func TestHistory_Failover(t *testing.T) {
	server(t) // or skip
	ctx := t.Context()
	primary, err := newCluster(inMemory())
	require.NoError(t, err)
	t.Cleanup(primary.remove)
	standby, err := place(inMemory())
	require.NoError(t, err)
	t.Cleanup(standby.remove)
	url := fmt.Sprintf("postgres://savepoint@%s,%s/postgres?%s&target_session_attrs=read-write", primary.address(), standby.address(), security())
	connect := func(shard string, readOnly bool) engine.Engine {
		e, err := postgres.Open(ctx, url, postgres.Options{Shard: shard, Shared: !readOnly, ReadOnly: readOnly})
		require.NoError(t, err)
		t.Cleanup(func() { e.Close() })
		return e
	}
	serve := func(shard string, readOnly bool) *savepoint.Store[tally] {
		return labeled(t, connect(shard, readOnly), savepoint.Options{Shared: true, ReadOnly: readOnly}, savepoint.Hybrid)
	}
	move := func(s *savepoint.Store[tally]) string {
		h, err := s.Append(ctx, "g", added{"x"})
		require.NoError(t, err)
		return s.DB().PositionText(h.Pos)
	}
	kept, author := serve("kept", false), serve("lost", false)
	others := []*savepoint.Store[tally]{serve("lost", false), serve("lost", true)}
	// These engines do not listen, so they first read again after the positions have been reused.
	sleepers := []engine.Engine{connect("lost", false), connect("lost", true)}
	unaware := connect("lost", false)
	// The shard "noted" loses only a note, which takes no position.
	noter, early, late := connect("noted", false), connect("noted", true), connect("noted", false)
	positions := []string{move(kept)}
	move(author)
	require.NoError(t, standby.run("pg_basebackup", "-h", "127.0.0.1", "-p", fmt.Sprint(primary.port), "-U", "savepoint", "-D", standby.data(), "-R", "-c", "fast", "--no-sync"))
	lost := move(author)
	for _, s := range others {
		_, err := s.Load(ctx, "g")
		require.NoError(t, err)
	}
	feed := func(e engine.Engine) error {
		_, err := e.Feed(ctx, 0, 0, func(engine.Record) error { return nil })
		return err
	}
	for _, e := range sleepers {
		require.NoError(t, feed(e))
	}
	require.NoError(t, noter.SetNote(ctx, "n", []byte("x")))
	for _, e := range []engine.Engine{early, late} {
		_, err := e.Note(ctx, "n")
		require.NoError(t, err)
	}
	require.NoError(t, primary.stop("immediate"))
	require.NoError(t, standby.start())
	require.NoError(t, standby.run("pg_ctl", "-D", standby.data(), "-w", "promote"))

	require.ErrorIs(t, feed(early), engine.ErrStopped)
	require.NoError(t, connect("noted", false).SetNote(ctx, "n", []byte("y")))
	require.ErrorIs(t, feed(late), engine.ErrStopped)

	next := labeled(t, unaware, savepoint.Options{Shared: true}, savepoint.Hybrid)
	move(next)
	move(next)
	_, err = next.DB().ParsePosition(ctx, lost)
	require.ErrorAs(t, err, new(*savepoint.HistoryError))
	require.ErrorIs(t, sleepers[0].SetNote(ctx, "n", []byte("x")), engine.ErrStopped)
	require.ErrorIs(t, feed(sleepers[1]), engine.ErrStopped)
	for _, s := range append(others, author) {
		require.Eventually(t, func() bool { return s.DB().Stats().Stopped != nil }, time.Minute, 10*time.Millisecond)
		_, err := s.Load(ctx, "g")
		require.ErrorIs(t, err, savepoint.ErrStopped)
	}

	positions = append(positions, move(kept))
	later := serve("kept", false)
	require.NoError(t, standby.stop("fast")) // A plain restart loses nothing either.
	require.NoError(t, standby.start())
	for _, text := range append(positions, move(later), move(kept)) {
		_, err := later.DB().ParsePosition(ctx, text)
		require.NoError(t, err)
	}
}

func TestHistory_OwnerRestarts(t *testing.T) {
	shard := newShard()
	var follower *savepoint.DB
	for range 2 {
		s := labeled(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{}, savepoint.Hybrid)
		if follower == nil {
			follower = labeled(t, open(t, postgres.Options{Shard: shard, ReadOnly: true}), following, savepoint.Hybrid).DB()
		}
		h, err := s.Append(t.Context(), "g", added{"x"})
		require.NoError(t, err)
		require.Equal(t, s.DB().PositionText(h.Pos), follower.PositionText(h.Pos))
		require.NoError(t, s.DB().Close())
	}
}

// historyOutage is an engine whose History fails for a context that has the key historyOutage{}.
type historyOutage struct{ *postgres.Owned }

func (e historyOutage) History(ctx context.Context) (engine.History, error) {
	if ctx.Value(historyOutage{}) != nil {
		return engine.History{}, engine.ErrUnavailable
	}
	return e.Owned.History(ctx)
}

func TestHistory_OutageIsNoBadCursor(t *testing.T) {
	s := labeled(t, historyOutage{open(t, postgres.Options{Shard: newShard()}).(*postgres.Owned)}, savepoint.Options{}, savepoint.Hybrid)
	setLabel(t, s, "a", "ann")
	setLabel(t, s, "b", "ann")
	db, down := s.DB(), context.WithValue(t.Context(), historyOutage{}, true)
	page, err := db.Query(t.Context(), savepoint.Query{Limit: 1})
	require.NoError(t, err)
	_, ofCursor := db.Query(down, savepoint.Query{Limit: 1, Cursor: page.Next})
	_, ofPosition := db.ParsePosition(down, db.PositionText(1))
	for _, err := range []error{ofCursor, ofPosition} {
		require.ErrorIs(t, err, savepoint.ErrUnavailable)
		require.NotErrorIs(t, err, savepoint.ErrBadCursor)
	}
}
