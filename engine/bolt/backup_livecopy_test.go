//go:build slow

package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// writtenFile records a file's content after each change, and what had been acknowledged by then.
type writtenFile struct {
	files [][]byte
	acked [][8]uint64 // seq of both machines of each pair
}

// recordFile records a file whose small journal is repeatedly filled and checkpointed, and which is
// reopened halfway.
func recordFile(t *testing.T, rng *rand.Rand) *writtenFile {
	var r writtenFile
	path := filepath.Join(t.TempDir(), "game.db")
	var seqs [8]uint64
	for range 2 {
		piece := []int64{16 << 10, 1 << 20}[rng.IntN(2)]
		e, err := openWith(path, config{journalBytes: 64 << 10, journalMaxBytes: 256 << 10, journalPiece: piece, hold: holdLimits{time: -1}})
		require.NoError(t, err)
		for range 60 {
			pair := rng.IntN(len(seqs))
			var s engine.Step
			for _, side := range "ab" {
				w := engine.Write{Machine: fmt.Sprint(pair, string(side)), Kind: 1, Expect: seqs[pair], Seq: seqs[pair] + 1, Head: []byte("head")}
				w.Events = []engine.Event{{Bytes: make([]byte, rng.IntN(4000))}}
				s.Writes = append(s.Writes, w)
			}
			out := make([]engine.Result, 1)
			require.NoError(t, e.Commit(t.Context(), []engine.Step{s}, out))
			require.NoError(t, out[0].Err)
			seqs[pair]++
			require.NoError(t, withoutWrites(e, func() error {
				b, err := os.ReadFile(path)
				r.files = append(r.files, b)
				r.acked = append(r.acked, seqs)
				return err
			}))
		}
		killBolt(e)
	}
	return &r
}

// copied returns a copy that began at the recorded state first. If inOrder is set, successive pages
// come from the same or a later state; otherwise from any later state. Between two states only some
// of the pages are new, and the meta pages come last, as bbolt writes them.
func (w *writtenFile) copied(rng *rand.Rand, first int, inOrder bool) (file []byte) {
	at := first
	upTo := 0
	pause := 1 + rng.IntN(100)
	last := min(len(w.files)-1, first+rng.IntN(30))
	for id := 0; ; id++ {
		switch {
		case !inOrder:
			at = first + rng.IntN(last-first+1)
			upTo = 0
		case rng.IntN(pause) > 0:
		case upTo == 0 && at < last:
			upTo = 2 + rng.IntN(len(w.files[at])/recordedPage)
		case upTo > 0:
			at++
			upTo = 0
		}
		from := w.files[at]
		if id >= 2 && id < upTo {
			from = w.files[at+1]
		}
		page := pageOf(from, id)
		if len(page) == 0 {
			return file
		}
		file = append(file, page...)
	}
}

// TestAdoptCopy_Rebuilt assembles copies from the recorded states of a file, with no pages retained
// for the copy. Each copy must be rejected or show a single point in time. That point must not
// precede the start of the copy, unless the copy reports it.
func TestAdoptCopy_Rebuilt(t *testing.T) {
	t.Parallel()
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	results := map[string]int{}
	path := filepath.Join(t.TempDir(), "copy.db")
	var r *writtenFile
	for n := range long.N(t, long.Pick(20, 100), 20_000) {
		if n%500 == 0 {
			r = recordFile(t, rng)
		}
		first := rng.IntN(len(r.files))
		inOrder := n%4 > 0
		adopt := n%3 > 0
		require.NoError(t, os.WriteFile(path, r.copied(rng, first, inOrder), 0o600))
		results[judgeRebuilt(t, r, path, first, adopt)]++
		require.False(t, t.Failed(), "seed %d, copy %d, from commit %d on, in order: %v, adopted: %v", seed, n, first, inOrder, adopt)
	}
	t.Logf("seed %d: %v", seed, results)
	assert.Positive(t, results["right"])
	assert.Positive(t, results["refused"])
}

// TestOpen_CopyForOriginal checks that a killed process's file contains everything that was
// acknowledged. A copy that begins with pages from one point in time and ends with pages from a
// later one, perhaps after a restart, is rejected if it lacks what was acknowledged at the first.
// Both hold if the copy is mistaken for the original, as when it was written over it, and if its
// identity is unknown, as with an older version's mark.
func TestOpen_CopyForOriginal(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(long.Seed(t), 2))
	path := filepath.Join(t.TempDir(), "game.db")
	var files [][]byte
	var acked []uint64
	seq := uint64(0)
	for range 3 {
		e, err := openWith(path, config{journalBytes: 64 << 10})
		require.NoError(t, err)
		for range 4 {
			seq = busy(t, e, seq, 1+rng.IntN(6))
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			files = append(files, b)
			acked = append(acked, seq)
		}
		killBolt(e)
	}
	o := config{readOnly: true, journalBytes: 64 << 10}
	results := map[string]int{}
	for n := range long.N(t, long.Pick(40, 120), 20_000) {
		first := rng.IntN(len(files))
		file := files[first]
		whole := n%4 == 0
		if !whole {
			cut := recordedPage * (2 + rng.IntN(len(file)/recordedPage-2))
			file = slices.Concat(file[:cut], files[first+rng.IntN(len(files)-first)][cut:])
		}
		require.NoError(t, os.WriteFile(path, file, 0o600))
		o.seams.isOriginal = func([]byte, *os.File) (original, known bool) { return n%2 == 0, n%2 == 0 }
		e, err := openWith(path, o)
		if err != nil {
			require.ErrorIs(t, err, engine.ErrCorrupt)
			require.False(t, whole, err)
			results["refused"]++
			continue
		}
		lines, err := readAll(e, "a")
		require.NoError(t, err)
		require.NoError(t, e.Close())
		if whole {
			require.Len(t, lines, int(acked[first])+1)
		}
		require.Greater(t, len(lines), int(acked[first]), "copy %d lacks in silence what was acknowledged", n)
		results["opened"]++
	}
	t.Log(results)
	require.Positive(t, results["refused"])
}

// A later ring can lie on nearly the same pages as an earlier one. A copy that begins with the
// earlier ring and continues with the later one lacks records, although no stamp of the later ring
// is in a place that fits it.
func TestOpen_CopyEndsInShiftedRing(t *testing.T) {
	o := config{journalBytes: 64 << 10}
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, o)
	require.NoError(t, err)
	busy(t, e, 0, 10)
	killBolt(e)
	ring := int(journalIn(t, path).Place.Offset)
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	var records [][]byte
	for at := ring / journal.Align * journal.Align; at+journal.Align <= len(file); at += journal.Align {
		if string(file[at+16:][:4]) == "svpr" {
			records = append(records, file[at:][:journal.Align])
		}
	}
	require.Len(t, records, 10)
	for i, block := range records[5:] {
		binary.BigEndian.PutUint64(block, uint64(42+i))    // the LSN
		binary.BigEndian.PutUint64(block[8:], uint64(4+i)) // the block number, which should be 5+i
	}
	o.readOnly = true
	o.seams.isOriginal = takeForOriginal
	_, err = openWith(write(t, file), o)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, "copied while the original was in use")
}

// fileWithGap returns a copy whose journal lacks the second of eight records.
func fileWithGap(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, journalConfigs["Small"])
	require.NoError(t, err)
	for seq := range uint64(8) {
		require.NoError(t, commitSteps(e, stepOf(writeOf("a", seq, 1))))
	}
	killBolt(e)
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	ring := int(journalIn(t, path).Place.Offset)
	firstRecord := ring + bytes.Index(file[ring:], []byte("svpr"))
	clear(file[firstRecord/journal.Align*journal.Align+journal.Align:][:journal.Align])
	return write(t, file)
}

// An adopted copy loses the traces of the writes that it lacks, even if its journal is disabled.
func TestAdoptCopy_WithoutJournal(t *testing.T) {
	requireUsableAfterUnjournaled(t, fileWithGap(t), config{adoptCopy: true})
}

// The LSNs of an adopted copy continue after those of the records that it has given up.
func TestAdoptCopy_SkipsLSNs(t *testing.T) {
	s := &stalledSubscriber{}
	path := fileWithGap(t)
	e := openAt(t, path, config{adoptCopy: true, journalBytes: 1 << 20, subscriber: s})
	want := holds(t, e)
	report, err := e.Backup(t.Context(), filepath.Join(t.TempDir(), "copy.db"), engine.BackupOptions{})
	require.NoError(t, err)
	require.Equal(t, s.received.Load(), report.Change)

	salvaged := filepath.Join(t.TempDir(), "salvaged.db")
	_, err = SalvageFile(t.Context(), copyFile(t, e), salvaged, SalvageOptions{})
	require.NoError(t, err)
	require.Equal(t, want, holds(t, openAt(t, salvaged, config{})))
}

// judgeRebuilt opens a copy and compares it with all recorded states.
func judgeRebuilt(t *testing.T, r *writtenFile, path string, first int, adopt bool) string {
	e, err := openWith(path, config{adoptCopy: adopt, readOnly: true})
	if err != nil {
		require.True(t, errors.Is(err, engine.ErrCorrupt) || errors.Is(err, engine.ErrForeign), err) // its mark may be missing
		return "refused"
	}
	defer func() { require.NoError(t, e.Close()) }()
	if len(e.report.Content.Differs) > 0 { // a read-only Open reports the difference
		return "refused"
	}
	var have [8]uint64
	for pair := range have {
		for _, side := range "ab" {
			h, err := e.Load(t.Context(), fmt.Sprint(pair, string(side)), engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error { return it.Err })
			if errors.Is(err, engine.ErrDamaged) && e.report.Content.Damaged > 0 {
				return "refused"
			}
			require.NoError(t, err)
			if side == 'b' {
				require.Equal(t, have[pair], h.Seq)
			}
			have[pair] = h.Seq
		}
	}
	at := slices.Index(r.acked, have)
	if !assert.True(t, at >= 0 || have == [8]uint64{}, "it matches no commit: %v", have) {
		return "wrong"
	}
	if adopt && !e.report.Copy.Complete {
		return "unsure"
	}
	assert.GreaterOrEqual(t, at, first, "it lacks what was acknowledged before the copy began")
	return "right"
}

// TestAdoptCopy_KeyAddedMeanwhile checks that a copy is left as it was if a record after the gap in
// its journal needs a missing key, which the copy's identity does not list yet.
func TestAdoptCopy_KeyAddedMeanwhile(t *testing.T) {
	secrets := testSecrets{1}
	path := filepath.Join(t.TempDir(), "game.db")
	e := openAt(t, path, config{journalBytes: 256 << 10, keys: format.NewKeyring(&secrets), hold: holdLimits{time: -1}})
	commitAndRead := func(seq uint64) []byte {
		commitBolt(t, e, writeOf("a", seq, 1))
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		return b
	}
	copied := commitAndRead(0)
	missed := commitAndRead(1)
	secrets = append(secrets, 2)
	require.NoError(t, changeKey(e))
	latest := commitAndRead(2)
	for _, part := range e.journal.place.Records() {
		for at := part[0]; at < part[1]; at += journal.Align {
			block := latest[at:][:journal.Align]
			if !bytes.HasPrefix(missed[at:], block) {
				copy(copied[at:], block)
			}
		}
	}
	copyPath := filepath.Join(t.TempDir(), "copy.db")
	require.NoError(t, os.WriteFile(copyPath, copied, 0o600))

	_, err := openWith(copyPath, config{adoptCopy: true, keys: testKeys(t, 1)})
	require.ErrorIs(t, err, encryption.ErrKey)
	after, err := os.ReadFile(copyPath)
	require.NoError(t, err)
	require.True(t, bytes.Equal(copied, after), "the copy was changed")

	adopted := openAt(t, copyPath, config{adoptCopy: true, keys: testKeys(t, 1, 2)})
	assert.EqualValues(t, 1, adopted.report.Copy.Beyond)
	assert.EqualValues(t, 2, adopted.report.Copy.BeyondPos)
}
