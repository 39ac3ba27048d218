package swarm

import (
	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// Races are the games of a kind that is added to the database that a run has left. The model does
// not describe them.
type (
	race struct {
		Runner string
		Meters int
	}
	entered struct{ Runner string }
	// ran and leapt are the same move under two rules.
	ran   struct{ Steps int }
	leapt ran
)

func (e entered) Apply(r *race, _ sp.Meta) error { r.Runner = e.Runner; return nil }
func (e ran) Apply(r *race, _ sp.Meta) error     { r.Meters += e.Steps; return nil }
func (e leapt) Apply(r *race, _ sp.Meta) error   { r.Meters += 2 * e.Steps; return nil }

// raceKind returns the kind of the races, which are won by the runner who enters them. It has
// unrecorded moves and no snapshots, so each start replays them, as after a kill.
func raceKind(rule sp.Event[race]) sp.Kind[race] {
	return sp.Kind[race]{
		Name: "race", Events: sp.Events[race]{"entered": entered{}, "ran": rule},
		Unrecorded: true, Strategy: sp.EventSourced, Final: []string{"won"},
		Phase: func(r *race) string {
			if r.Runner != "" {
				return "won"
			}
			return "open"
		},
	}
}

// raceOptions returns the options for a database that has races.
func (w *world) raceOptions() *sp.Options {
	o := w.options(anyWarning) // The commands and the application register different kinds.
	o.RetainEvery = -1
	return o
}

// connectRaces opens the closed database, and registers a kind of races beside the others.
func (w *world) connectRaces(k sp.Kind[race]) *sp.Store[race] {
	w.connect(ctx, w.path(), w.raceOptions())
	s, err := sp.Register(w.db, k)
	w.must("Register", err)
	return s
}

// raceCommand runs the tool of the current release with a kind of races, and returns its output.
func (w *world) raceCommand(k sp.Kind[race], stdin []byte, command string, flags ...string) []byte {
	o := w.raceOptions()
	o.Backup = w.commandOptions().Backup
	out, err := w.runCLI(stdin, append([]string{command, w.path()}, flags...), append(w.tool(o, true), cli.Kind(k))...)
	w.must(command+" with races", err)
	return out
}
