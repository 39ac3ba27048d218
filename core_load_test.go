package savepoint

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// copySource is a source that has one copy of a log.
type copySource struct{ *machinelog.Copy }

func (copySource) Name() string { return "copy" }

func (s copySource) Find(context.Context, string, string, uint64) (*machinelog.Copy, error) {
	return s.Copy, nil
}

// The encoded state and the tail give the rebuilt state, however the records are divided between
// the source and the file, and wherever the tail is shortened.
func TestFromSource_Tail(t *testing.T) {
	const moves = 8
	ctx := t.Context()
	db, err := Open(Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err := Register(db, Kind[purse]{Name: "purse", Events: Events[purse]{"earn": earn{}}, Strategy: EventSourced})
	require.NoError(t, err)
	for range moves {
		_, err := s.Append(ctx, "p", earn{1})
		require.NoError(t, err)
	}

	normal := maxTail
	defer func() { maxTail = normal }()
	for _, maxTail = range []int{normal, 64} {
		for copied := range uint64(moves + 1) {
			c, err := db.logOf(s.kind, "p").Copy(ctx, machinelog.NewestSnapshot(0).AndRecords(moves))
			require.NoError(t, err)
			c.Records = c.Records[:copied]
			a := newAttempt(db, rebuildTarget{kind: s.kind, id: "p", to: engine.All})
			state, err := fromSource(ctx, a, copySource{c})
			a.free()
			require.NoError(t, err)

			m := newMachine(s.kind, "p")
			m.setRebuilt(db, state)
			r, err := m.replayed()
			require.NoError(t, err)
			require.EqualValues(t, moves, r.seq, "%d records in the copy", copied)
			require.Equal(t, &purse{moves}, s.kind.value(r.st))
		}
	}
}
