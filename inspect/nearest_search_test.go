package inspect

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The result is the nearest seq, whichever states work, and however often the search pauses.
func TestNearestSearch_Exact(t *testing.T) {
	const last = 9
	for working := range uint64(1 << last) {
		try := func(seq uint64) bool { return working>>(seq-1)&1 == 1 }
		for target := uint64(1); target <= last; target++ {
			want := uint64(0)
			distance := func(seq uint64) uint64 { return max(seq, target) - min(seq, target) }
			for seq := uint64(1); seq <= last; seq++ {
				if try(seq) && (want == 0 || distance(seq) < distance(want)) {
					want = seq
				}
			}
			for _, late := range []bool{false, true} {
				start := nearestSearch{first: 1, target: target, last: last, try: try, late: func() bool { return late }}
				s := start
				s.sample([]uint64{4})
				for resume := s.scan(0); resume != 0; resume = s.scan(resume) {
					s = start
				}
				require.Equal(t, want, s.best, "%d in %b, late: %t", target, working, late)
			}
		}
	}
}

// A few attempts find the edge of a long run of failing states, or a snapshot within it.
func TestNearestSearch_Sample(t *testing.T) {
	const target = 1 << 20
	for want, snapshots := range map[uint64][]uint64{1000: nil, target + 600: {300, target + 600}} {
		attempts := 0
		s := nearestSearch{first: 1, target: target, last: 4 * target, late: func() bool { return attempts >= 80 }}
		s.try = func(seq uint64) bool { attempts++; return seq <= 1000 || seq == target+600 }
		s.sample(snapshots)
		assert.Equal(t, want, s.best)
		assert.NotZero(t, s.scan(0), "the result is provisional")
	}
}
