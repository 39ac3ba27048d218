//go:build slow

package recorded_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// A digest confirms all states before the changed last move, and the state after it is stored.
func TestUnreplayable_ConfirmedBeforeTheChange(t *testing.T) {
	const rolls = 63 // The last one follows record 64, which has a digest.
	var log strings.Builder
	bonus := func(points int) change {
		return func(r *release) {
			r.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
			r.kind.Final = []string{"over"}
			r.kind.Phase = func(g *dice) string { return map[bool]string{false: "open", true: "over"}[len(g.Rolls) == rolls] }
			r.rule = func(g *dice, player string, _ int) error {
				if len(g.Rolls) == rolls {
					g.Scores[player] = points
				}
				return nil
			}
		}
	}
	s := newStudio(t).deploy(0, unrecorded, bonus(10)).join().roll(rolls)
	s.deploy(1, unrecorded, bonus(50)).requireReplay(1)
	rep, err := s.Verify(t.Context(), "g")
	require.NoError(t, err)
	require.False(t, rep.Unreplayable)

	require.NoError(t, s.DB().Rehearse(t.Context()))
	s.stop()
	require.NotContains(t, log.String(), "level=WARN")
}

// Each digest before a Rebuild differs, but one repetition of the Rebuild explains them all.
func TestUnreplayable_RepeatsRebuildOnce(t *testing.T) {
	const rolls = 400
	s := newStudio(t).deploy(0, unrecorded).join().roll(rolls).deploy(1, unrecorded)
	_, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	s.deploy(2, unrecorded, withRule(times(2)))
	before := applied.Load()
	require.NoError(t, s.DB().Rehearse(t.Context()))
	require.Less(t, applied.Load()-before, int64(5*rolls))
}
