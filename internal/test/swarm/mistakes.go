package swarm

import (
	"errors"
	"strings"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	stored "github.com/liap-tui/savepoint/internal/storage/record"
)

// These are the types of releases that would misread the stored arenas.
type (
	// icyFloor has a constant between those of floor.
	icyFloor int
	icyArena struct {
		Number int
		Floor  icyFloor
	}
	// seatedArena has a new field, which New sets.
	seatedArena struct {
		Number, Seats int
		Floor         floor
	}
	openedAs[S any] arena
	// renumbered has another rule than opened.
	renumbered arena
)

func (f icyFloor) String() string           { return []string{"sand", "ice", "grass"}[f] }
func (openedAs[S]) Apply(*S, sp.Meta) error { return nil }

func (e renumbered) Apply(a *arena, _ sp.Meta) error {
	a.Number = e.Number + 1
	return nil
}

func arenasAs[S any](initial S) sp.Kind[S] {
	return sp.Kind[S]{Name: arenaKind.Name, Events: sp.Events[S]{"opened": openedAs[S]{}}, Unrecorded: true, New: func() S { return initial }}
}

// tryMistakes checks that Register rejects releases that would change or hide the stored arenas. The
// rest of the run shows that the attempts have changed nothing.
func (w *world) tryMistakes() {
	rejected := func(words string, err error) {
		if !errors.As(err, new(*sp.KindError)) || !strings.Contains(err.Error(), words) {
			w.fail("Register does not report a mistake", "want %q, got %v", words, err)
		}
	}
	_, err := sp.Register(w.db, arenasAs(icyArena{}))
	rejected(`the constant "grass"`, err)
	_, err = sp.Register(w.db, arenasAs(seatedArena{Seats: 2}))
	rejected("New sets Seats", err)

	inner := bridge.Of(w.db)
	if inner.Options().ReadOnly { // Only a rehearsal would report the other mistakes.
		return
	}
	if !w.on("corrupt") { // The phase of an unreadable arena cannot be compared.
		phased := arenaKind
		phased.Phase = func(*arena) string { return "open" }
		_, err = sp.Register(w.db, phased)
		rejected("but Phase returns", err)
	}

	programs, err := kindnote.ReadPrograms(ctx, notes.Store{Engine: inner.Engine()}, arenaKind.Name)
	w.must("read the programs of a kind", err)
	processors, err := inner.Engine().Note(ctx, stored.NoteProcessors)
	w.must("read the architectures", err)
	moved := strings.Contains(string(processors), `"other"`)
	// A handover has had its rehearsal, a rollback declares other rules, and the moves of another
	// processor may replay differently by the same rules.
	judged := len(programs.Accepted) > 0 && !w.on("handover") && w.RolledBackAt == 0 && !moved
	if judged && !w.on("corrupt") {
		changed := arenaKind
		changed.Events = sp.Events[arena]{"opened": renumbered{}}
		changed.Phase = func(*arena) string { return "" } // That makes it another program.
		_, err = sp.Register(w.db, changed)
		rejected("raise the minor version, and also either keep the old rule", err)
	}
	n, _, err := kindnote.Read(ctx, inner.Engine(), arenaKind.Name)
	w.must("read the note of a kind", err)
	// An import leaves no programs, and a rollback permits a release to lack the kind.
	if len(programs.Accepted) > 0 && (n.Consent() == nil || !n.Consent().Kind) {
		renamed := arenaKind
		renamed.Name = "stadium"
		_, err = sp.Register(w.db, renamed)
		rejected("FormerNames", err)
	}
}
