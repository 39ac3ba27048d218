package snapshots

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// TestPrune_Spread grows logs to a million records, with snapshots at regular and at random
// intervals. No record may ever be far from a snapshot, and the number of snapshots must grow
// logarithmically with the length of the log.
func TestPrune_Spread(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, every := range []uint64{100, 333, 1024, 5000} {
		for _, even := range []bool{true, false} {
			base := rng.Uint64N(3) * 70_001
			x := &Index{All: []Entry{{Seq: base, Pinned: true}}}
			for seq := base; seq < base+1_000_000; {
				if seq += every; !even {
					seq -= rng.Uint64N(every)
				}
				x = x.With(Entry{Seq: seq})
				x = x.Without(x.Prune(Policy{Newest: 10, Spread: true}, base, 0)...)
				for i, e := range x.All[1:] {
					if from := x.All[i].Seq; e.Seq-from > max(1024, (seq-from)/8)+every {
						t.Fatalf("every %d, at record %d: no snapshot between %d and %d", every, seq, from, e.Seq)
					}
				}
				if most := 12 + min(float64(seq-base)/1024, 17+8*max(0, math.Log2(float64(seq-base)/16384))); float64(len(x.All)) > most {
					t.Fatalf("every %d, at record %d: %d snapshots, more than %.0f", every, seq, len(x.All), most)
				}
			}
		}
	}
}

func TestPrune_Limits(t *testing.T) {
	x := &Index{All: []Entry{{Seq: 0}, {Seq: 2000}, {Seq: 2001, Version: 1}, {Seq: 4000, Version: 1}, {Seq: 4001, Version: 1, Tags: []string{"t"}},
		{Seq: 6000, Version: 1, Taken: 9}, {Seq: 8000, Version: 1}}}
	assert.Empty(t, x.Prune(Policy{Newest: -1}, 0, 10))
	assert.Equal(t, []uint64{6000, 4000, 2001}, x.Prune(Policy{Newest: 1}, 0, 10))
	assert.Equal(t, []uint64{2001}, x.Prune(Policy{Newest: 1, Spread: true}, 0, 10))
	assert.Equal(t, []uint64{4000, 2001}, x.Prune(Policy{Newest: 1, Spread: true, MaxAge: 5 * time.Microsecond}, 0, 10), "the age counts for all but the latest")
}

// Snapshots that save a slow replay are thinned later and less than others, but still thinned.
func TestPrune_Costly(t *testing.T) {
	const every = 50
	x := &Index{All: []Entry{{Pinned: true}}}
	for seq := uint64(every); seq <= 2000*every; seq += every {
		x = x.With(Entry{Seq: seq, Costly: true})
		x = x.Without(x.Prune(Policy{Newest: 10, Spread: true}, 0, 0)...)
		for i, e := range x.All[1:] {
			if from := x.All[i].Seq; e.Seq-from > (seq-from)/32+every {
				t.Fatalf("at record %d: no snapshot between %d and %d", seq, from, e.Seq)
			}
		}
	}
	assert.Less(t, len(x.All), 64+5*48)
	assert.Len(t, x.Without(x.Prune(Policy{Newest: 3}, 0, 0)...).All, 1+3)
}
