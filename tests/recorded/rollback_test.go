package recorded_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// These types belong to a release with a new field, a new move and a new phase.
type (
	rollbackDice struct {
		Seats  []string
		Scores map[string]int
		Last   string
		Banner string
		Rolls  []int
		Moves  int
	}
	rollbackJoined  joined
	rollbackRolled  rolled
	rollbackCheered struct{}
)

// older returns the fields that the previous release has too.
func (g *rollbackDice) older() dice {
	return dice{Seats: g.Seats, Scores: g.Scores, Last: g.Last, Banner: g.Banner, Rolls: g.Rolls}
}

func (g *rollbackDice) play(ev savepoint.Event[dice], m savepoint.Meta) error {
	d := g.older()
	err := ev.Apply(&d, m)
	*g = rollbackDice{d.Seats, d.Scores, d.Last, d.Banner, d.Rolls, g.Moves + 1}
	return err
}

func (e rollbackJoined) Apply(g *rollbackDice, m savepoint.Meta) error { return g.play(joined(e), m) }
func (e rollbackRolled) Apply(g *rollbackDice, m savepoint.Meta) error { return g.play(rolled(e), m) }

func (rollbackCheered) Apply(g *rollbackDice, _ savepoint.Meta) error {
	g.Banner = "party"
	return nil
}

func rollbackKind(minor uint16) savepoint.Kind[rollbackDice] {
	return savepoint.Kind[rollbackDice]{
		Name:     "dice",
		Version:  savepoint.V(1, minor, 0),
		Recorded: true,
		Events:   savepoint.Events[rollbackDice]{"joined": rollbackJoined{}, "rolled": rollbackRolled{}, "cheered": rollbackCheered{}},
		New:      func() rollbackDice { return rollbackDice{Scores: map[string]int{}} },
		Phase:    func(g *rollbackDice) string { return g.Banner },
	}
}

// rollbackPlay starts the release with those types and another rule, and makes moves.
func rollbackPlay(s *studio, k savepoint.Kind[rollbackDice], moves ...savepoint.Event[rollbackDice]) *savepoint.Store[rollbackDice] {
	r := newRelease(1, deployAdmin)
	running.Store(&r.rule)
	games := dbtest.OpenKind(s.t, s.stop().path, r.options, k)
	for _, ev := range moves {
		dbtest.AppendAll(s.t, games, "g", ev)
		st := dbtest.Load(s.t, games, "g")
		s.seen[st.Seq] = st.Value.older()
	}
	return games
}

// rollbackTo runs the command rollback in the binary of version 1.0.0.
func rollbackTo(s *studio, changes ...change) string {
	s.t.Helper()
	kind := cli.Kind(newRelease(0, changes...).kind)
	return deployRun(s, kind, 0, "rollback", "-dry-run") + deployRun(s, kind, 0, "rollback", "-yes")
}

// rollbackLosses matches the warnings that only unrecorded moves deserve.
const rollbackLosses = "cannot replay|undo may stop|will not load|will be replayed"

func TestRollback_EveryChange(t *testing.T) {
	noParty := func(r *release) {
		r.kind.Phase = func(g *dice) string { return g.Banner }
		r.kind.Legal = map[string][]string{"": {"over"}}
	}
	for ending := range deployEndings {
		for minor := range uint16(2) {
			t.Run(fmt.Sprint(ending, " 1.", minor), func(t *testing.T) {
				long.Sample(t, ending == "stopped")
				s := deployStudio(t).deploy(0, noParty).join().roll(1)
				newer := rollbackPlay(s, rollbackKind(minor), rollbackRolled{}, rollbackCheered{}, rollbackRolled{}).DB()
				switch ending {
				case "stopped":
					require.NoError(t, newer.Close())
				case "killed":
					s.path = dbtest.NewPath(t)
					file, err := os.Create(s.path)
					require.NoError(t, err)
					dbtest.Must(t)(newer.Backup(t.Context(), file))
					require.NoError(t, file.Close())
				}
				require.NotRegexp(t, rollbackLosses, rollbackTo(s, noParty))
				require.Equal(t, deployClean, deployRehearse(s, newRelease(0, noParty), 0))
				require.NoError(t, newer.Close())

				s.deploy(0, noParty).requireReplay(1).requireVerified().roll(1)
				s.update(func(m *savepoint.Machine[dice]) error {
					undo, err := m.Preview(savepoint.AtSeq(4))
					require.NoError(t, err)
					require.Equal(t, "cheered", undo.Undone[len(undo.Undone)-1].Name)
					return nil
				})
				require.Equal(t, s.seen[5], s.revertTo(savepoint.AtSeq(5)))
				s.roll(1).requireReplay(1).requireVerified()

				again := rollbackPlay(s, rollbackKind(2), rollbackRolled{})
				past, err := again.At(t.Context(), "g", savepoint.AtSeq(6))
				require.NoError(t, err)
				require.Equal(t, 2, past.Value.Moves)
				require.NoError(t, again.DB().Rehearse(t.Context()))
			})
		}
	}
}

// What is lost depends on the setting of the release that has played the moves.
func TestRollback_OfTheSetting(t *testing.T) {
	for name, end := range deployEndings {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "killed")
			s := deployStudio(t).deploy(0, unrecorded).join().deploy(1, deployAdmin).roll(2)
			s.revertTo(savepoint.AtSeq(3))
			require.NotRegexp(t, rollbackLosses, rollbackTo(end(s), unrecorded))
			s.deploy(0, unrecorded).roll(1).requireReplay(1).requireVerified()

			s = deployStudio(t).deploy(0).join().deploy(1, deployAdmin, unrecorded).roll(2)
			require.Contains(t, rollbackTo(end(s)), "cannot replay")
		})
	}
}

func TestRollback_Migration(t *testing.T) {
	for _, restore := range []bool{false, true} {
		t.Run(fmt.Sprint("Restore: ", restore), func(t *testing.T) {
			back := savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: restore, TakeBack: restore}
			s := newStudio(t).deploy(0).join().roll(2).crash().deploy(1, verifyMajor).roll(2)
			want := dbtest.Load(t, s.Store, "g").Value

			dbtest.Must(t)(s.Migrate(t.Context(), back))
			dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{})) // cancels it
			require.Equal(t, want, dbtest.Load(t, s.Store, "g").Value)
			s.roll(1).requireReplay(1).requireVerified()

			dbtest.Must(t)(s.Migrate(t.Context(), back))
			want = s.seen[4]
			if !restore {
				want = dbtest.Load(t, s.roll(1).Store, "g").Value
			}
			require.Equal(t, deployClean, deployRehearse(s.crash(), newRelease(0), 0))
			require.Equal(t, want, dbtest.Load(t, s.deploy(0).Store, "g").Value)
			require.Equal(t, s.seen[3], s.roll(1).revertTo(savepoint.AtSeq(3)))
			s.requireVerified().deploy(1, verifyMajor).requireReplay(1).requireVerified()
		})
	}
}
