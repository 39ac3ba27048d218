package inspect

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The search finds the nearer edge of any run of failing states.
func TestNearestSearch_OneRun(t *testing.T) {
	const last = 40
	for from := uint64(1); from <= last; from++ {
		for to := from; to <= last; to++ {
			for target := from; target <= to; target++ {
				want := from - 1
				laterIsNearer := to-target < target-from
				if to < last && (from == 1 || laterIsNearer) {
					want = to + 1
				}
				s := nearestSearch{target: target, first: 1, last: last, try: func(seq uint64) bool { return seq < from || seq > to }}
				s.inLog(nil)
				require.Equal(t, want, s.best, "%d in %d to %d", target, from, to)
			}
		}
	}
}

func TestNearestSearch_SingleSnapshot(t *testing.T) {
	s := nearestSearch{target: 500, first: 1, last: 1000, try: func(seq uint64) bool { return seq == 1 || seq == 600 }}
	s.inLog([]uint64{300, 600})
	assert.EqualValues(t, 600, s.best)
}

func TestNearestSearch_Bounded(t *testing.T) {
	attempts := 0
	s := nearestSearch{target: 1 << 50, first: 1, last: 1 << 51, try: func(uint64) bool { attempts++; return false }}
	s.inLog(nil)
	assert.Zero(t, s.best)
	assert.LessOrEqual(t, attempts, maxAttempts)
}
