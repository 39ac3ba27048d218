package removal_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_DeletePurgeFork forks, deletes and purges a machine, and recreates it after both the
// deletion and the purge.
func TestStore_DeletePurgeFork(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g-1", 4)
		h, err := s.Fork(ctx, "g-1", savepoint.AtSeq(3), "g-2")
		require.NoError(t, err)
		assert.EqualValues(t, 4, h.Seq)
		at3, err := s.At(ctx, "g-1", savepoint.AtSeq(3))
		require.NoError(t, err)
		assert.Equal(t, at3.Value, dbtest.Load(t, s, "g-2").Value)
		fork3, err := s.At(ctx, "g-2", savepoint.AtSeq(3))
		require.NoError(t, err)
		assert.Equal(t, at3.Value, fork3.Value)
		_, err = s.At(ctx, "g-2", savepoint.AtSeq(2))
		require.ErrorIs(t, err, savepoint.ErrCompacted)

		_, err = s.Delete(ctx, "g-1")
		require.NoError(t, err)
		_, err = s.Load(ctx, "g-1")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		_, err = s.Delete(ctx, "g-1")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		_, err = s.At(ctx, "g-1", savepoint.AtSeq(5))
		require.NoError(t, err)
		h, err = s.Append(ctx, "g-1", table.Deal(), savepoint.IfSeq(0))
		require.NoError(t, err)
		assert.EqualValues(t, 8, h.Seq, "the records are deleted 6, created 7 and dealt 8")
		assert.Empty(t, dbtest.Load(t, s, "g-1").Value.Played)

		require.NoError(t, s.Purge(ctx, "g-1"))
		_, err = s.Load(ctx, "g-1")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		require.ErrorIs(t, s.Purge(ctx, "g-1"), savepoint.ErrNotFound)
		assert.EqualValues(t, 1, table.Begin(t, s, "g-1", 0).Seq)
	})
}

// TestStore_Purge_CallerStopsWaiting cancels the context of a queued Purge. The caller gets
// ErrInDoubt, the machine is still purged, and a concurrent Load waits for the purge.
func TestStore_Purge_CallerStopsWaiting(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		gate := make(chan struct{})
		f.Inject(faulty.Gate(gate))
		short, cancel := context.WithCancel(ctx)
		purged := make(chan error, 1)
		go func() { purged <- s.Purge(short, "g") }()
		synctest.Wait()
		cancel()
		require.ErrorIs(t, <-purged, savepoint.ErrInDoubt)
		loaded := make(chan error, 1)
		go func() {
			_, err := s.Load(ctx, "g")
			loaded <- err
		}()
		synctest.Wait()
		close(gate)
		require.ErrorIs(t, <-loaded, savepoint.ErrNotFound)
		_, err = s.Load(ctx, "g")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		h, err := s.Append(ctx, "g", tally.Added{N: 2}, savepoint.IfSeq(0))
		require.NoError(t, err)
		assert.EqualValues(t, 1, h.Seq)
	})
}
