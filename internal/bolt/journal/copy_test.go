package journal

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// moment is the state of a ring after a change, with the metadata that its file had then.
type moment struct {
	file         []byte
	checkpointed uint64
	salt         Salt
	acked        uint64
}

// ringHistory returns the successive states of a ring that is filled, checkpointed, bypassed,
// reopened after a kill, replaced by a new ring in the same place, and freed so that its pages hold
// other data.
func ringHistory(t *testing.T, seed uint64) (w *world, all []moment) {
	w = newWorld(t, seed, true)
	note := func() {
		all = append(all, moment{bytes.Clone(w.disk.cache), w.checkpointed, w.salt, w.acked})
	}
	for range 60 {
		note()
		switch k := w.rng.IntN(40); {
		case k < 3:
			w.checkpoint(w.acked)
		case k < 5:
			w.bypass("bypassed")
		case k == 5:
			w.recover(w.disk)
		case k == 6: // the pages are freed; something else uses them, or a new ring
			w.checkpoint(w.acked)
			area := w.disk.cache[w.disk.area[0]:w.disk.area[1]]
			if w.rng.IntN(2) == 0 {
				for i := range area {
					area[i] = byte(w.rng.Uint32())
				}
				note()
			}
			w.head.Blank(w.disk.cache[w.r.Offset:], w.checkpointed)
			w.salt = w.newSalt()
			w.open()
		default:
			if s := w.payload(); w.free(len(s)) {
				require.NoError(t, w.append(s))
			}
		}
	}
	return w, all
}

// copyOf returns a copy whose meta page comes from one state, and each following block from that
// state or a later one. Unless inOrder is set, each block comes from any state since the first.
func copyOf(rng *rand.Rand, all []moment, inOrder bool) (file []byte, first, meta int) {
	first = rng.IntN(len(all))
	at := first
	pause := 1 + rng.IntN(12)
	next := func() {
		if !inOrder {
			at = first + rng.IntN(len(all)-first)
		} else if at+1 < len(all) && rng.IntN(pause) == 0 {
			at++
		}
	}
	next()
	meta = at
	for from := 0; from < len(all[0].file); from += Align {
		next()
		file = append(file, all[at].file[from:min(from+Align, len(all[0].file))]...)
	}
	return file, first, meta
}

// TestScanCopy checks that a copy yields the records after the checkpointed one, unchanged and
// without gaps. It is reported as complete only if it has all records that existed when copying
// began. Scan, which does not know that the file is a copy, rejects nearly all incomplete ones.
func TestScanCopy(t *testing.T) {
	complete := map[bool]int{}
	holes := 0
	unsure := 0
	taken := 0
	refused := 0
	silent := 0
	rounds := long.N(t, 25, 3000)
	for seed := range uint64(rounds) {
		w, all := ringHistory(t, seed)
		for n := range 40 {
			inOrder := n%4 > 0
			file, first, meta := copyOf(w.rng, all, inOrder)
			m := &all[meta]
			switch s, err := Scan(bytes.NewReader(file), w.r, w.id, m.salt, m.checkpointed); {
			case err != nil:
				refused++
			case s.Last() < all[first].acked:
				silent++
			default:
				taken++
			}
			s, end, err := ScanCopy(bytes.NewReader(file), w.r, w.id, m.salt, m.checkpointed)
			if err != nil {
				require.ErrorIs(t, err, ErrCorrupt)
				continue
			}
			for i, rec := range s.Records() {
				require.Equal(t, m.checkpointed+uint64(i)+1, rec.LSN)
				require.Equal(t, w.groups[rec.LSN], string(rec.Payload))
			}
			if !end.Complete {
				unsure++
				continue
			}
			require.GreaterOrEqual(t, s.Last(), all[first].acked, "seed %d, copy %d of moments from %d on, in order: %v", seed, n, first, inOrder)
			complete[inOrder]++
			if len(end.Beyond) > 0 {
				holes++
			}
		}
	}
	t.Logf("complete %v, of them with later records %d, unsure %d", complete, holes, unsure)
	t.Logf("not known to be copies: %d taken, %d refused, %d with records missing", taken, refused, silent)
	assert.Greater(t, taken, 15*rounds)
	assert.Less(t, silent, refused/50, "records are missing in silence")
	assert.Greater(t, complete[true], 8*rounds)
	assert.Positive(t, holes)
	assert.Positive(t, unsure)
}

// TestKeep checks that retained segments are not overwritten, with or without a checkpoint, so a
// copy is complete however long it takes.
func TestKeep(t *testing.T) {
	w := newWorld(t, 3, true)
	for range 6 {
		require.NoError(t, w.append("before"))
	}
	w.checkpoint(5)
	before := bytes.Clone(w.disk.cache)
	w.j.Keep(Kept{After: 5, UpTo: 6, Pin: 9})
	n := 0
	for ; ; n++ {
		w.checkpoint(w.acked)
		err := w.append("after")
		if err != nil {
			require.ErrorIs(t, err, ErrKept)
			require.ErrorIs(t, err, ErrFull)
			break
		}
	}
	require.Equal(t, 14, n, "the segments before and after the kept one")
	st := w.j.State()
	require.Equal(t, 0, st.Free)
	require.Equal(t, 3, st.Kept)
	copied := append(bytes.Clone(before[:w.disk.area[0]]), w.disk.cache[w.disk.area[0]:]...)
	s, end, err := ScanCopy(bytes.NewReader(copied), w.r, w.id, w.salt, 5)
	require.NoError(t, err)
	require.True(t, end.Complete)
	require.Equal(t, uint64(9), end.Pin)
	require.Equal(t, w.acked, s.Last())
	w.j.Keep(Kept{})
	require.NoError(t, w.append("again"))
}

// TestScanCopy_TakenOver checks that a ring that started with another ring's records is not
// complete without them, even though the blocks after its last record were never used.
func TestScanCopy_TakenOver(t *testing.T) {
	w := written(t, 3, 0)
	salt := w.salt
	salt.Older = salt.Own
	for salt.Until = range uint64(6) {
		s, end, err := ScanCopy(w.disk, w.r, w.id, salt, 0)
		require.NoError(t, err)
		require.Equal(t, 3, s.Len())
		require.Equal(t, salt.Until <= 3, end.Complete, salt.Until)
		require.True(t, s.CanResume(), "the later records have the same salt")
	}
}

// TestScanCopy_AfterResume overwrites the record that follows the one which Resume has repeated.
func TestScanCopy_AfterResume(t *testing.T) {
	w := written(t, 1, 0)
	s, _, err := w.check(w.disk, w.acked)
	require.NoError(t, err)
	w.resume(w.disk, s)
	w.checkpoint(1)
	isComplete := func(file []byte) bool {
		s, end, err := ScanCopy(bytes.NewReader(file), w.r, w.id, w.salt, 1)
		require.NoError(t, err)
		require.Zero(t, s.Len())
		return end.Complete
	}
	require.True(t, isComplete(w.disk.cache))

	require.NoError(t, w.append("lost"))
	copied, at := bytes.Clone(w.disk.cache), w.at(2)
	for bytes.Equal(copied[at:at+Align], w.disk.cache[at:at+Align]) {
		w.checkpoint(w.acked)
		require.NoError(t, w.append("later"))
	}
	copy(copied[at:at+Align], w.disk.cache[at:])
	require.False(t, isComplete(copied))
}

// TestScanCopy_IdleAfterResume copies a ring that nobody is writing. A torn record reaches beyond the
// one that Resume has repeated, and its LSN then goes to a group that bypasses the ring.
func TestScanCopy_IdleAfterResume(t *testing.T) {
	w := written(t, 1, 0)
	require.NoError(t, w.append(strings.Repeat("x", 2*Align)))
	img, last := bytes.Clone(w.disk.cache), w.at(2)+2*Align
	clear(img[last : last+Align]) // The power fails before the last block is written.
	w.acked = 1
	d := w.disk.after(img)
	s, _, err := w.check(d, w.acked)
	require.NoError(t, err)
	w.resume(d, s)
	w.bypass("large")

	s, end, err := ScanCopy(w.disk, w.r, w.id, w.salt, w.checkpointed)
	require.NoError(t, err)
	require.Equal(t, w.acked, s.Last())
	require.True(t, end.Complete)
}
