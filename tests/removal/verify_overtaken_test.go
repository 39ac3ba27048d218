package removal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// Retention removes a long history in many steps, each of which may overtake a verification.
func TestVerify_ChecksWhatRemains(t *testing.T) {
	const moves, steps = 100, 40
	disk := faulty.New()
	_, s := tally.OpenFaulty(t, disk, savepoint.Options{NoVerify: true}, tally.Plain())
	for range moves {
		tally.Add(t, s, "a", 1)
	}
	base, compacting := uint64(0), false
	disk.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		if c.Want.Events && !compacting && base < 2*steps {
			compacting = true
			base += 2
			dbtest.Must(t)(s.Compact(t.Context(), "a", savepoint.AtSeq(base)))
			compacting = false
		}
		return c.Run()
	}})

	r, err := s.Verify(t.Context(), "a")
	require.NoError(t, err)
	require.EqualValues(t, 2*steps, base)
	require.EqualValues(t, moves, r.Head)
	require.Empty(t, r.Divergences)
}

// If a game is played and compacted faster than it can be read, the verification must still end.
// In the background, it would keep all other games from being verified.
func TestVerify_EndsIfAlwaysOvertaken(t *testing.T) {
	const moves, steps = 20, 200
	disk := faulty.New()
	_, s := tally.OpenFaulty(t, disk, savepoint.Options{NoVerify: true}, tally.Plain())
	for range moves {
		tally.Add(t, s, "a", 1)
	}
	base, compacting := uint64(0), false
	disk.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		if c.Want.Events && !compacting && base < steps {
			compacting = true
			base++
			tally.Add(t, s, "a", 1)
			dbtest.Must(t)(s.Compact(t.Context(), "a", savepoint.AtSeq(base)))
			compacting = false
		}
		return c.Run()
	}})

	_, err := s.Verify(t.Context(), "a")
	require.Less(t, base, uint64(steps))
	require.ErrorIs(t, err, savepoint.ErrConflict)
}
