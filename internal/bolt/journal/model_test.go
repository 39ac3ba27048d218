package journal

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestModel_Histories: random appends, checkpoints, groups that bypass the ring,
// scans and reopenings have the results of a map; ErrFull is returned if and only
// if the next segment holds a record that is not checkpointed.
func TestModel_Histories(t *testing.T) {
	full, wraps := 0, 0
	rounds := long.N(t, long.Pick(25, 100), 2000)
	for seed := range long.Seeds(t, rounds) {
		w := newWorld(t, seed, seed%2 == 0)
		for range 60 {
			switch w.rng.IntN(10) {
			default:
				s := w.payload()
				free := w.free(len(s))
				err := w.append(s)
				if free {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, ErrFull)
					require.Equal(t, w.acked+1, w.j.Next())
					full++
					if w.rng.IntN(2) == 0 {
						w.bypass(s)
					} else {
						w.checkpoint(w.j.State().Sealed)
						require.NoError(t, w.append(s), "a checkpoint up to Sealed frees the next segment")
					}
				}
				if k := len(w.live); k > 1 && w.live[k-1].Offset < w.live[k-2].Offset {
					wraps++
				}
			case 5:
				w.checkpoint(w.checkpointed + uint64(w.rng.IntN(int(w.acked-w.checkpointed)+1)))
			case 6:
				w.checkpoint(w.j.State().Sealed)
			case 7:
				w.scan()
			case 8:
				if w.rng.IntN(4) == 0 {
					s := strings.Repeat("x", testSegment)
					require.ErrorIs(t, w.append(s), ErrTooLarge)
					w.bypass(s)
				}
			case 9:
				if w.rng.IntN(3) == 0 {
					w.j.Close()
					w.recover(w.disk)
				}
			}
			st := w.j.State()
			require.Equal(t, [3]uint64{w.checkpointed, w.acked, uint64(testSegments)}, [3]uint64{st.Checkpointed, st.Last, uint64(st.Segments)})
		}
		w.finish()
	}
	if !long.Repeats() {
		assert.Greater(t, full, rounds/6, "the histories fill the ring")
		assert.Greater(t, wraps, 5*rounds/3, "the histories go round")
	}
}

// TestModel_AfterCheckpointOfAll: a group that fits a segment always fits the ring
// once everything is checkpointed.
func TestModel_AfterCheckpointOfAll(t *testing.T) {
	for seed := range long.Seeds(t, long.Pick(40, 200)) {
		w := newWorld(t, seed, true)
		for range 40 {
			require.NoError(t, w.append(w.payload()))
			w.checkpoint(w.acked)
		}
		w.finish()
	}
}
