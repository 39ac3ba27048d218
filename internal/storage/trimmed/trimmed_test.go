package trimmed

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

const none = ^uint64(0)

// kept sweeps the entries of one machine with the given seqs, at ten times those positions. The
// events are a day apart.
func kept(s *Sweep, firstStored, slowest uint64, seqs ...uint64) (left []uint64) {
	for _, seq := range seqs {
		if s.Keeps(Entry{Number: 7, Seq: seq, Pos: 10 * seq, Time: int64(seq) * unreadFor / 30}, firstStored, slowest) {
			left = append(left, seq)
		}
	}
	return left
}

func TestSweep_Keeps(t *testing.T) {
	assert.Equal(t, []uint64{6, 5, 4, 1}, kept(new(Sweep), 5, none, 6, 5, 4, 3, 2, 1))
	assert.Equal(t, []uint64{9, 3, 1}, kept(new(Sweep), 9, none, 9, 3, 2, 1), "seqs without events")
	assert.Equal(t, []uint64{3, 1}, kept(new(Sweep), none, 30, 3, 2, 1), "the reader has passed them")
	assert.Equal(t, []uint64{3, 2, 1}, kept(new(Sweep), none, 29, 3, 2, 1), "the reader lags")
	assert.Equal(t, []uint64{34, 5, 4, 1}, kept(new(Sweep), 34, 0, 34, 5, 4, 3, 2, 1), "the reader is gone")
}

func TestSweep_RestoredMeanwhile(t *testing.T) {
	var s Sweep
	assert.Equal(t, []uint64{8}, kept(&s, 9, none, 8, 7))
	assert.Equal(t, []uint64{6, 5, 1}, kept(&s, 6, none, 6, 5, 4, 1))
}

func TestSavedPosition(t *testing.T) {
	assert.EqualValues(t, 300, SavedPosition([]byte{2, 0xac, 2, 0}))
	assert.EqualValues(t, 300, SavedPosition([]byte{0, 0, 0, 0, 0, 0, 1, 44}))
	for _, unknown := range [][]byte{nil, {2}, {2, 0x80}, {3, 5}} {
		assert.Zero(t, SavedPosition(unknown))
	}
}

// A sweep's memory depends on how many games were played at the same time, not on how many are archived.
func TestSweep_ForgetsMachinesThatItHasPassed(t *testing.T) {
	const events = 3
	var s Sweep
	for number := uint64(100); number > 0; number-- {
		for seq := uint64(events); seq > 0; seq-- {
			keeps := s.Keeps(Entry{Number: number, Seq: seq, Pos: number*events + seq}, none, none)
			assert.Equal(t, seq != 2, keeps)
		}
		assert.Empty(t, s.latest)
	}
}
