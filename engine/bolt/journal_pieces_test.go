//go:build slow

package bolt

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestJournal_GrowsInPieces checks that a journal grows with one transaction per piece. A kill
// after any of them, or after the swap, loses nothing, and the next process continues with the
// journal that was in use.
func TestJournal_GrowsInPieces(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	o := journalConfigs["Pieces"]
	want := ""
	path := filepath.Join(t.TempDir(), "test.db")
	killed := map[string]string{}
	most := 0
	o.seams.commit = func(tx *buckets.Tx) error {
		n := 0
		if spare := tx.Bolt.Bucket(buckets.Spare); spare != nil {
			n = len(spare.Bucket(buckets.Journal).Inspect().Children)
			most = max(most, n)
		}
		err := tx.Commit()
		if want != "" {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			at := filepath.Join(t.TempDir(), "killed.db")
			require.NoError(t, os.WriteFile(at, b, 0o600))
			killed[at] = want
		}
		return err
	}
	e := openAt(t, path, o)
	e.journal.checkpointer.stop() // the journal now grows only when a group does not fit
	seq := uint64(0)
	for ; journalSize(e) < o.journalMaxBytes; seq++ {
		require.Less(t, seq, uint64(1000), "it does not grow")
		want = holds(t, e)
		busy(t, e, seq, 1)
	}
	require.Equal(t, 16, most, "pieces")
	require.Greater(t, len(killed), 20)
	want = ""
	usage := engine.Bucket{Name: string(buckets.Journal)}
	require.NoError(t, e.measureBucket(t.Context(), &usage))
	require.EqualValues(t, 1+16*(1+(16<<10+e.handle.PageSize()-1)/e.handle.PageSize()), usage.Pages, "the list, and each piece with its head")
	require.EqualValues(t, 16, usage.Entries)
	seq = busy(t, e, seq, 200) // through all pieces, more than once
	require.NoError(t, e.Close())
	items, err := readAll(openAt(t, path, config{}), "a")
	require.NoError(t, err)
	require.Len(t, items, int(seq)+1)

	for at, want := range killed {
		e := openAt(t, at, journalConfigs["Pieces"])
		require.Equal(t, want, holds(t, e))
		items, err := readAll(e, "a")
		require.NoError(t, err)
		busy(t, e, uint64(len(items))-1, 60)
		want = holds(t, e)
		require.NoError(t, e.Close())
		require.Equal(t, want, holds(t, openAt(t, at, config{})))
	}
}

// TestJournal_PiecesAtOpening: a large journal is made with a transaction for each piece. A process
// that is killed after any of them leaves a good file, and if the disk is full the smaller journal
// stays.
func TestJournal_PiecesAtOpening(t *testing.T) {
	long.Sweep(t)
	path := filepath.Join(t.TempDir(), "test.db")
	seen := &commits{n: -1}
	small, large := config{journalBytes: 64 << 10}, config{journalBytes: 2 * maxSinglePieceJournal}
	large.seams.commit = seen.of(t, path)
	e := openAt(t, path, small)
	busy(t, e, 0, 10)
	want := holds(t, e)
	require.NoError(t, e.Close())
	for full := 1; ; full++ {
		seen.reset(0, full)
		e, err := openWith(path, large)
		if errors.Is(err, engine.ErrDiskFull) { // the first transaction marks the file as open
			require.Equal(t, 1, full)
			continue
		}
		require.NoError(t, err)
		t.Cleanup(func() { e.Close() })
		seen.reset(-1, 0)
		require.Equal(t, want, holds(t, e))
		spare := false
		require.NoError(t, e.view(func(tx *buckets.Tx) error { spare = tx.Bolt.Bucket(buckets.Spare) != nil; return nil }))
		require.False(t, spare, "unused pieces")
		size := journalSize(e)
		require.NoError(t, e.Close())
		if size == large.journalBytes {
			require.Greater(t, full, journalSegments, "a transaction for each piece")
			break
		}
		require.EqualValues(t, small.journalBytes, size)
	}
	require.NoError(t, openAt(t, path, small).Close())
	seen.reset(0, 0)
	e = openAt(t, path, large)
	copies := seen.reset(-1, 0)
	require.Equal(t, journalSegments, e.journal.place.NumPieces())
	require.Greater(t, len(copies), journalSegments)
	for _, at := range copies {
		require.Equal(t, want, holds(t, openAt(t, at, config{journalBytes: large.journalBytes})))
	}
}

// TestJournal_MissingPiece: a journal that lacks a piece, or has one of another length, is not
// replayed.
func TestJournal_MissingPiece(t *testing.T) {
	for says, damage := range map[string]func(tx *bbolt.Tx) error{
		"the head specifies": func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Journal).DeleteBucket([]byte("01")) },
		"piece 1 of the journal has 8192 bytes": func(tx *bbolt.Tx) error {
			return tx.Bucket(buckets.Journal).Bucket([]byte("01")).Put(buckets.RingKey, make([]byte, 8<<10))
		},
		"key 3 is not a bucket": func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Journal).Put([]byte("02x"), make([]byte, 16)) },
	} {
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Pieces"])
		seq := uint64(0)
		for ; journalSize(e) < 64<<10; seq++ {
			busy(t, e, seq, 1)
		}
		busy(t, e, seq, 8)
		path := copyFile(t, e)
		killBolt(e)
		change(t, path, damage)
		_, err := openWith(path, journalConfigs["Pieces"])
		require.ErrorIs(t, err, engine.ErrCorrupt)
		require.ErrorContains(t, err, says)
	}
}

// TestJournal_OtherThanGrown checks that a growing journal gets no more pieces once it has been
// replaced because a group did not fit.
func TestJournal_OtherThanGrown(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Pieces"])
	busy(t, e, 0, 2)
	salt := e.journal.place.Salt
	require.NoError(t, e.journal.spare.ifJournalCurrent(e.journal, salt, func() error { return nil }))
	w := writeOf("b", 0, 1)
	w.Events[0].Bytes = make([]byte, 10<<10)
	require.NoError(t, commitSteps(e, stepOf(w)))
	require.ErrorIs(t, e.journal.spare.ifJournalCurrent(e.journal, salt, func() error { panic("it was replaced") }), errOtherJournal)
	seq := busy(t, e, 2, 100)
	items, err := readAll(e, "a")
	require.NoError(t, err)
	require.Len(t, items, int(seq)+1)
}

// TestJournal_LongGroups: a journal of the largest size whose segments are short gets longer ones
// when a group needs them, once. The new journal is also written in pieces, because a transaction
// needs twice as much memory as it writes.
func TestJournal_LongGroups(t *testing.T) {
	o := config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20, journalPiece: 32 << 10}
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	seq := uint64(0)
	for ; journalSize(e) < o.journalMaxBytes; seq++ {
		require.Less(t, seq, uint64(10_000), "it does not grow")
		busy(t, e, seq, 1)
	}
	require.EqualValues(t, 32<<10, e.journal.place.Head.Segment)
	for i := range uint64(3) {
		before := e.journal.place.Salt
		w := writeOf("b", i, 1)
		w.Events[0].Bytes = make([]byte, 100<<10)
		require.NoError(t, commitSteps(e, stepOf(w)))
		require.EqualValues(t, 128<<10, e.journal.place.Head.Segment)
		require.Equal(t, journalSegments, e.journal.place.NumPieces())
		require.Equal(t, i > 0, before == e.journal.place.Salt)
	}
}
