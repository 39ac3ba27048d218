package enginetest

import (
	"errors"
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// testCut commits while Config.Cut makes the engine lose responses from its database. A write that
// is reported as stored must be stored exactly once. A write that is reported as not stored must be
// absent.
func testCut(s *subject) {
	if s.config.Cut == nil {
		s.t.Skip("the engine does not use a network (Config.Cut is nil)")
	}
	const machines = 3
	rounds := long.N(s.t, 60, 300)
	var seqs [machines]uint64
	stored, refused, doubts := 0, 0, 0
	for n := range rounds {
		var steps []engine.Step
		for m := range machines {
			w := grow(fmt.Sprint("m", m), seqs[m], 1)
			w.Token = [16]byte{1, byte(m), byte(n), byte(n >> 8)}
			steps = append(steps, step(w))
		}
		s.config.Cut(s.t, s.e)
		out, err := commit(s.ctx(), s.e, steps)
		require.True(s.t, err == nil || errors.Is(err, engine.ErrNothingStored), "the engine must determine whether the write was stored: %v", err)
		for m := range machines {
			w := steps[m].Writes[0]
			h, _ := s.load(w.Machine, engine.LoadRange{})
			is := h.Seq == w.Seq && h.Token == w.Token
			require.True(s.t, is || h.Seq == seqs[m], "machine %s is at %d, round %d", w.Machine, h.Seq, n)
			switch why := errors.Join(err, out[m].Err); {
			case err == nil && out[m].Err == nil:
				require.True(s.t, is, "round %d: the write was acknowledged but not stored", n)
				require.Equal(s.t, h.Pos, out[m].Pos[0])
				stored++
			case errors.Is(why, engine.ErrInDoubt) && err == nil:
				doubts++
			default:
				require.ErrorIs(s.t, why, engine.ErrNothingStored, "round %d", n)
				require.False(s.t, is, "round %d: the write was rejected but stored", n)
				refused++
			}
			seqs[m] = h.Seq
		}
	}
	s.t.Logf("%d stored, %d not stored, %d in doubt", stored, refused, doubts)
	require.Positive(s.t, stored)
	for m := range machines {
		_, items := s.load(fmt.Sprint("m", m), everything)
		require.Len(s.t, items, int(seqs[m]), "no event may be lost or duplicated")
	}
}
