package postgres_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/engine/transfer"
)

// openFile opens the engine of a file.
func openFile(t *testing.T, path string) transfer.Source {
	t.Helper()
	e, err := bolt.Open(path, nil)
	require.NoError(t, err)
	return e
}

// play writes to machines: some are compacted, some purged and created again.
func play(t *testing.T, db *savepoint.DB, s *savepoint.Store[tally], round int) {
	t.Helper()
	for n := range 60 {
		for m := range 8 {
			if m == round { // each round skips one machine
				continue
			}
			_, err := s.Append(t.Context(), fmt.Sprint("m", m), added{fmt.Sprint(round, n)})
			require.NoError(t, err)
		}
	}
	_, err := s.Compact(t.Context(), "m3", savepoint.AtSeq(uint64(20*(round+1))))
	require.NoError(t, err)
	require.NoError(t, s.Purge(t.Context(), "m5"))
	if round == 1 {
		_, err := s.Append(t.Context(), "m5", added{"again"})
		require.NoError(t, err)
	}
	require.NoError(t, db.SaveFeedPos(t.Context(), "reader", 100))
}

// TestTransfer copies a file to a shard, updates the copy after more writes, continues to write in
// the shard, and copies it back to a new file.
func TestTransfer(t *testing.T) {
	server(t)
	path, shard := filepath.Join(t.TempDir(), "game.db"), newShard()
	for round := range 3 {
		e := openFile(t, path)
		db, s := tallies(t, e, savepoint.Options{})
		play(t, db, s, round)
		require.NoError(t, db.Close())
		requireCopy(t, openFile(t, path), open(t, postgres.Options{Shard: shard}))
	}
	db, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
	pos, err := db.FeedPos(t.Context(), "reader")
	require.NoError(t, err, "the readers of the feed continue")
	require.EqualValues(t, 100, pos)
	for m := range 8 {
		if m != 5 {
			_, err := s.Verify(t.Context(), fmt.Sprint("m", m))
			require.NoError(t, err)
		}
	}
	_, err = s.Append(t.Context(), "m1", added{"in the shard"})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	back := filepath.Join(t.TempDir(), "back.db")
	requireCopy(t, open(t, postgres.Options{Shard: shard, ReadOnly: true}), openFile(t, back))
	_, s = tallies(t, openFile(t, back), savepoint.Options{})
	st, err := s.Load(t.Context(), "m1")
	require.NoError(t, err)
	require.Equal(t, "in the shard", st.Value.Last)

	// The shard has a move of its own, so only Overwrite replaces it.
	sharer, second := open(t, postgres.Options{Shard: shard, Shared: true}), open(t, postgres.Options{Shard: shard, Shared: true})
	require.ErrorIs(t, second.(*postgres.Shared).Rewind(t.Context()), savepoint.ErrLocked)
	require.NoError(t, sharer.Close())
	require.NoError(t, second.Close())
	from, to := openFile(t, path), open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
	_, err = transfer.Copy(t.Context(), from, to, nil)
	require.ErrorIs(t, err, transfer.ErrNotCopy)
	require.ErrorContains(t, to.Rewind(t.Context()), "has machines")
	_, err = transfer.Overwrite(t.Context(), from, to, nil)
	require.NoError(t, err)
	requireCopy(t, from, to)
}

// requireCopy copies, compares and closes both engines.
func requireCopy(t *testing.T, from, to transfer.Source) {
	t.Helper()
	rep, err := transfer.Copy(t.Context(), from, to, nil)
	require.NoError(t, err)
	require.Zero(t, rep.Changed)
	t.Logf("%+v", rep)
	want, err := transfer.Digest(t.Context(), from)
	require.NoError(t, err)
	have, err := transfer.Digest(t.Context(), to)
	require.NoError(t, err)
	require.Equal(t, want, have)
	require.Equal(t, lostOf(t, from), lostOf(t, to), "the feed reports where records are missing")
	again, err := transfer.Copy(t.Context(), from, to, nil)
	require.NoError(t, err)
	require.Zero(t, again.Copied+again.Removed, "there is nothing left to copy")
	require.NoError(t, from.Close())
	require.NoError(t, to.Close())
}

// lostOf returns the last removed record of each machine.
func lostOf(t *testing.T, e transfer.Source) map[string]uint64 {
	lost := map[string]uint64{}
	_, err := e.Feed(t.Context(), 0, 0, func(r engine.Record) error {
		if r.Err != nil {
			lost[r.Machine] = r.Seq
		}
		return nil
	})
	require.NoError(t, err)
	return lost
}
