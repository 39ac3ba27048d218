//go:build slow

package recorded_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestUnreplayable_Verify(t *testing.T) {
	everyState := func(r *release) { r.kind.Snapshot = savepoint.SnapshotPolicy{Events: 1, Keep: -1} }
	for name, c := range map[string]struct {
		play func(*studio)
		lost bool
	}{
		"unrecorded":     {func(s *studio) { s.deploy(0, unrecorded).join().roll(3) }, true},
		"undone":         {func(s *studio) { s.deploy(0, unrecorded).join().roll(3).revertTo(savepoint.BeforeLast()) }, true},
		"recorded later": {func(s *studio) { s.deploy(0, unrecorded).join().roll(3).deploy(0).roll(1) }, true},
		"recorded":       {func(s *studio) { s.deploy(0).join().roll(3) }, false},
		"every state":    {func(s *studio) { s.deploy(0, unrecorded, everyState).join().roll(3) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t)
			c.play(s)
			dbtest.AppendAll[dice](t, s.Store, "unaffected", joined{host})
			for _, changed := range []rule{times(2), verifyRejecting} {
				_, err := s.deploy(1, withRule(changed)).At(t.Context(), "g", savepoint.AtSeq(4))
				require.Equal(t, c.lost, err != nil, err)
				out := deployRun(s.stop(), cli.Kind(newRelease(1).kind), 0, "verify")
				require.Equal(t, c.lost, strings.Contains(out, "1 of 2 machines cannot be replayed"), out)
				status := map[bool]int{false: 0, true: 1}[c.lost]
				out = deployRun(s, cli.Kind(newRelease(1).kind), status, "rehearse")
				require.Equal(t, c.lost, strings.Contains(out, "in 1 of 2 machines"), out)
			}
		})
	}
}

// finalBonus ends a game with its third roll, which alone scores.
func finalBonus(points int) change {
	return func(r *release) {
		r.kind.Final = []string{"over"}
		r.kind.Phase = func(g *dice) string { return map[bool]string{false: "open", true: "over"}[len(g.Rolls) >= 3] }
		r.rule = func(g *dice, player string, _ int) error {
			if len(g.Rolls) == 3 {
				g.Scores[player] = points
			}
			return nil
		}
	}
}

func TestUnreplayable_FinalScoring(t *testing.T) {
	for name, end := range deployEndings {
		for _, recorded := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", recorded: ", recorded), func(t *testing.T) {
				long.Sample(t, name == "stopped")
				mode := func(r *release) { r.kind.Recorded, r.kind.Unrecorded = recorded, !recorded }
				s := deployStudio(t).deploy(0, deployAdmin, mode, finalBonus(10)).join().roll(3)
				dbtest.AppendAll[dice](t, s.Store, "in play", joined{host}, rolled{})
				end(s)
				require.Equal(t, deployClean, deployRehearse(s, newRelease(0, mode, finalBonus(10)), 0))
				for minor := range 2 {
					status := 1
					if recorded && minor == 1 {
						status = 0
					}
					out := deployRehearse(s, newRelease(minor, mode, finalBonus(50)), status)
					require.Equal(t, !recorded, strings.Contains(out, "Kind.ReplaysFrom"), out)
					require.Equal(t, minor == 0, strings.Contains(out, "raise the minor version"), out)
				}
			})
		}
	}
}

// The sample has the latest games, keeps them encrypted, and is invisible to a scan of the extract.
func TestUnreplayable_SampleInTheExtract(t *testing.T) {
	keys := keystore.Dir(t.TempDir())
	erasable := func(r *release) {
		r.kind.Erasable = true
		r.options.KeyStore = keys
	}
	s := newStudio(t).deploy(0, unrecorded, erasable, finalBonus(10))
	for i := range 22 {
		dbtest.AppendAll[dice](t, s.Store, fmt.Sprint("g", i), joined{host}, rolled{}, rolled{}, rolled{})
	}
	s.path += ".extract"
	require.NoError(t, bridge.Of(s.DB()).Extract(t.Context(), s.path))
	file, err := os.ReadFile(s.path)
	require.NoError(t, err)
	require.False(t, strings.Contains(string(file), host))

	s.deploy(0, unrecorded, erasable, finalBonus(50), func(r *release) { r.options.ReadOnly = true })
	require.Empty(t, dbtest.ListIDs(t, s.Store, savepoint.ListOptions{}))
	var rep findings.Report
	require.ErrorIs(t, bridge.Of(s.DB()).Rehearse(t.Context(), &rep), savepoint.ErrProgram)
	require.Len(t, rep.Problems, 22)
	require.Equal(t, "g21", rep.Problems[0].ID)
}
