package recorded_test

import (
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/stretchr/testify/require"
)

// This file tests what other kinds learn from the digest in a head, which a recorded state lacks.

func TestNoDigest_CompactedGameVerifies(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	_, err := s.Compact(t.Context(), "g", savepoint.Latest())
	require.NoError(t, err)
	rep, err := s.deploy(0).Verify(t.Context(), "g")
	require.NoError(t, err)
	require.True(t, rep.OK(), rep)
}

func TestNoDigest_MoveOfOlderServerEndsRollback(t *testing.T) {
	major := func(r *release) {
		r.kind.Version = savepoint.V(2, 0, 0)
		up := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
		r.kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: r.kind.Version, Up: up}}
	}
	for moves, reinstated := range []int{1, 0} {
		ctx, shared := t.Context(), memory.New()
		share := func(r *release) {
			r.options.Engine = shared.Share()
			r.options.Shared = true
		}
		older := newStudio(t).deploy(0, share).join()
		newer := newStudio(t).deploy(1, share, major).roll(2)
		_, err := newer.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, TakeBack: true})
		require.NoError(t, err)
		newer.stop()
		for range moves {
			_, err = older.Append(ctx, "other", joined{host})
			require.NoError(t, err)
		}
		rep, err := newer.deploy(1, share, major).Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		require.Equal(t, reinstated, rep.Reinstated, "after %d moves", moves)
	}
}
