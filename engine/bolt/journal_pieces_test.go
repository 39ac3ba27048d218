//go:build slow

package bolt

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// bytesFile is a file in memory.
type bytesFile []byte

func (f bytesFile) ReadAt(b []byte, off int64) (int, error) { return bytes.NewReader(f).ReadAt(b, off) }
func (f bytesFile) Sync() error                             { return nil }
func (f bytesFile) WriteAt(b []byte, off int64) (int, error) {
	if off > int64(len(f)) {
		return 0, io.ErrShortWrite
	}
	n := copy(f[off:], b)
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// TestPieces: what is written to a journal in pieces is where the pieces are, in order, and nothing
// else changes.
func TestPieces(t *testing.T) {
	p := pieces{values: []int64{400, 100, 900, 600}, start: 10, length: 50}
	file := bytesFile(make([]byte, 1000))
	f := piecesFile{file, &p}
	all := make([]byte, 4*50)
	rng := rand.New(rand.NewPCG(long.Seed(t), 0))
	for range 1000 {
		at := rng.IntN(len(all))
		b := make([]byte, rng.IntN(len(all)-at+1))
		for i := range b {
			b[i] = byte(1 + rng.IntN(255))
		}
		n, err := f.WriteAt(b, 410+int64(at))
		require.NoError(t, err)
		require.Len(t, b, n)
		copy(all[at:], b)
		from := rng.IntN(len(all))
		got := make([]byte, rng.IntN(len(all)-from+1))
		_, err = piecesReader{file, &p}.ReadAt(got, 410+int64(from))
		require.NoError(t, err)
		require.Equal(t, all[from:][:len(got)], got)
	}
	for i, at := range p.values {
		require.Equal(t, all[i*50:][:50], []byte(file[at+10:][:50]))
		clear(file[at+10:][:50])
	}
	require.Equal(t, len(file), bytes.Count(file, []byte{0}), "bytes outside of the pieces")

	copy(file[400:], "head")
	head := make([]byte, 4)
	_, err := f.ReadAt(head, 400)
	require.NoError(t, err)
	require.Equal(t, "head", string(head), "before the records, offsets are file offsets")
	n, err := piecesFile{file[:930], &p}.WriteAt(make([]byte, 150), 410)
	require.ErrorIs(t, err, io.ErrShortWrite)
	require.Equal(t, 120, n)
	n, err = f.ReadAt(make([]byte, 10), 410+4*50+580)
	require.ErrorIs(t, err, io.EOF)
	require.Zero(t, n)
}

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
	o.seams.commit = func(tx *txn) error {
		n := 0
		if spare := tx.tx.Bucket(bucketSpare); spare != nil {
			n = len(spare.Bucket(bucketJournal).Inspect().Children)
			most = max(most, n)
		}
		err := tx.commit()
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
	usage := engine.Bucket{Name: string(bucketJournal)}
	require.NoError(t, e.measureBucket(t.Context(), &usage))
	require.EqualValues(t, 1+16*(1+(16<<10+e.handle.pageSize()-1)/e.handle.pageSize()), usage.Pages, "the list, and each piece with its head")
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
		require.NoError(t, e.view(func(tx *txn) error { spare = tx.tx.Bucket(bucketSpare) != nil; return nil }))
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
	require.Len(t, e.journal.place.pieces.values, journalSegments)
	require.Greater(t, len(copies), journalSegments)
	for _, at := range copies {
		require.Equal(t, want, holds(t, openAt(t, at, config{journalBytes: large.journalBytes})))
	}
}

// TestJournal_MissingPiece: a journal that lacks a piece, or has one of another length, is not
// replayed.
func TestJournal_MissingPiece(t *testing.T) {
	for says, damage := range map[string]func(tx *bbolt.Tx) error{
		"the head specifies": func(tx *bbolt.Tx) error { return tx.Bucket(bucketJournal).DeleteBucket([]byte("01")) },
		"piece 1 of the journal has 8192 bytes": func(tx *bbolt.Tx) error {
			return tx.Bucket(bucketJournal).Bucket([]byte("01")).Put(journalValue, make([]byte, 8<<10))
		},
		"key 3 is not a bucket": func(tx *bbolt.Tx) error { return tx.Bucket(bucketJournal).Put([]byte("02x"), make([]byte, 16)) },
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
	salt := e.journal.place.salt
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
	require.EqualValues(t, 32<<10, e.journal.place.head.Segment)
	for i := range uint64(3) {
		before := e.journal.place.salt
		w := writeOf("b", i, 1)
		w.Events[0].Bytes = make([]byte, 100<<10)
		require.NoError(t, commitSteps(e, stepOf(w)))
		require.EqualValues(t, 128<<10, e.journal.place.head.Segment)
		require.Len(t, e.journal.place.pieces.values, journalSegments)
		require.Equal(t, i > 0, before == e.journal.place.salt)
	}
}
