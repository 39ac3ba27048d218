package recorded_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// deployStudio returns a studio whose path leaves room for the admin socket.
func deployStudio(t *testing.T) *studio {
	dir, err := os.MkdirTemp("", "dice")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := newStudio(t)
	s.path = filepath.Join(dir, "games.db")
	return s
}

func deployAdmin(r *release) { r.options.Admin = true }

// deployRun runs a command on the studio's file, and returns its output without line breaks.
func deployRun(s *studio, kind cli.Option, status int, args ...string) string {
	s.t.Helper()
	var out strings.Builder
	got := cli.Run(s.t.Context(), append(args, s.path), strings.NewReader(""), &out, &out, kind)
	require.Equal(s.t, status, got, "%v: %s", args, &out)
	return strings.Join(strings.Fields(out.String()), " ")
}

// deployMoves matches the number of moves in the output of the command rehearse.
var deployMoves = regexp.MustCompile(`replayed \d+ moves? `)

// deployRehearse runs the command rehearse in the binary of a release. It omits the number of moves.
func deployRehearse(s *studio, r *release, status int) string {
	s.t.Helper()
	defer running.Store(running.Swap(&r.rule))
	return deployMoves.ReplaceAllString(deployRun(s, cli.Kind(r.kind), status, "rehearse"), "")
}

// deployClean is the entire output of a rehearsal that has nothing to remark.
const deployClean = "rehearsed 1 unfinished machine: 0 problems, 0 skipped"

// deployEndings are the conditions in which the next release can find the running one.
var deployEndings = map[string]func(*studio) *studio{
	"running": func(s *studio) *studio { return s },
	"stopped": (*studio).stop,
	"killed":  (*studio).crash,
}

func TestDeploy_Rehearsal(t *testing.T) {
	for name, end := range deployEndings {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "running")
			s := end(deployStudio(t).deploy(0, deployAdmin).join().roll(4))
			for _, changed := range []rule{times(2), verifyRejecting} {
				require.Contains(t, deployRehearse(s, newRelease(0, withRule(changed)), 1), "raise the minor version")
				require.Equal(t, deployClean, deployRehearse(s, newRelease(1, withRule(changed)), 0))
			}
			require.Contains(t, deployRehearse(s, newRelease(1, verifyMajor), 0), "may go unnoticed")
			require.Equal(t, "replayed 6 moves "+deployClean, deployRun(s, cli.Kind(rollbackKind(0)), 0, "rehearse"), "a new field")

			panics := withRule(func(*dice, string, int) error { panic("nil map") })
			require.Contains(t, deployRehearse(s, newRelease(1, panics), 0), "can continue the stored games")
			s.deploy(1).roll(2).requireReplay(1).requireVerified()
		})
	}
}

func TestDeploy_AfterUndeclaredChange(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2).deploy(0, withRule(times(2))).roll(2).stop()
	require.Contains(t, deployRehearse(s, newRelease(0, withRule(times(2))), 1), "or an earlier one")
	require.Equal(t, deployClean, deployRehearse(s, newRelease(1), 0))

	s.deploy(1).roll(1).stop()
	require.Equal(t, deployClean, deployRehearse(s, newRelease(1), 0))
	require.Contains(t, deployRehearse(s, newRelease(1, withRule(times(9))), 1), "record 7")
}

func TestDeploy_AfterUnrecordedMoves(t *testing.T) {
	for _, end := range []func(*studio) *studio{(*studio).stop, (*studio).crash} {
		sourced := func(r *release) { r.kind.Strategy = savepoint.EventSourced }
		s := end(newStudio(t).deploy(0, sourced, unrecorded).join().roll(2))
		s.deploy(0, sourced).play(joined{"Ottoline"}).stop()
		require.Equal(t, deployClean, deployRehearse(s, newRelease(0, sourced), 0))
		deployRehearse(s, newRelease(0, sourced, withRule(times(2))), 1)
		require.Contains(t, deployRehearse(s, newRelease(1, sourced), 1), "Kind.ReplaysFrom")
	}
}

func TestDeploy_NewPhaseAfterUndo(t *testing.T) {
	phases := func(r *release) {
		r.kind.Phase = func(g *dice) string { return map[int]string{1: "opening"}[len(g.Rolls)] }
	}
	s := newStudio(t).deploy(0).join().roll(2)
	s.revertTo(savepoint.AtSeq(3))
	s.roll(1).stop()
	deployRehearse(s, newRelease(0, phases), 1)
	require.Equal(t, deployClean, deployRehearse(s, newRelease(1, phases), 0))
}

func TestDeploy_Nondeterministic(t *testing.T) {
	s := newStudio(t).deploy(0, withRule(verifyVarying)).join().roll(3).crash()
	require.Equal(t, deployClean, deployRehearse(s, newRelease(0, withRule(verifyVarying)), 0))
}

func TestDeploy_MigrationFailsInThePast(t *testing.T) {
	failing := func(r *release) {
		r.kind.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			if d["Last"] == host {
				return nil, errors.New("not in this turn")
			}
			return d, nil
		}
	}
	s := newStudio(t).deploy(0).join().roll(2).deploy(0, verifyMajor, failing)
	require.ErrorContains(t, s.DB().Rehearse(t.Context()), "not in this turn")
	rep, err := s.Migrate(t.Context(), savepoint.MigrateOptions{DryRun: true})
	require.NoError(t, err)
	require.ErrorContains(t, errors.Join(rep.Failed...), "not in this turn")
}

func TestDeploy_AfterRedaction(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	rename := func(r *savepoint.Record[dice]) error {
		r.Event = joined{"nobody"}
		return nil
	}
	edit := func(g *dice, _ savepoint.Meta) error {
		g.Rolls = nil // Apply cannot reproduce these states.
		return nil
	}
	require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{2}, rename, savepoint.RedactOptions[dice]{State: edit}))
	rep, err := s.requireVerified().Verify(t.Context(), "g")
	require.NoError(t, err)
	require.Positive(t, rep.Skipped)
	require.NoError(t, s.DB().Rehearse(t.Context()))
}
