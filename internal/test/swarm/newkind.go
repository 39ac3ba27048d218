package swarm

import (
	"fmt"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// With the feature "newkind", the update has a further kind. Each of its deploys adds an arena,
// which must outlast the previous release.
type (
	arena struct {
		Number int
		Floor  floor
	}
	opened arena
	floor  int
)

func (f floor) String() string { return []string{"sand", "grass"}[f] }

func (e opened) Apply(a *arena, _ sp.Meta) error {
	a.Number = e.Number
	return nil
}

var arenaKind = sp.Kind[arena]{
	Name: "arena", Events: sp.Events[arena]{"opened": opened{}}, Unrecorded: true, Strategy: sp.Hybrid,
	SnapshotWhen: func(*arena) bool { return true }, // So Register can be sure of its phase.
}

func labelArena(a *arena) []string   { return []string{fmt.Sprint(a.Number)} }
func relabelArena(a *arena) []string { return []string{fmt.Sprint("number:", a.Number)} }

// An arenaStore holds the arenas, and the Labels function with which they were registered.
type arenaStore struct {
	*sp.Store[arena]
	labels func(*arena) []string
}

func (w *world) registerArenas() {
	if w.arenas = nil; w.has("newkind") {
		if w.Arenas > 0 {
			// If all records are corrupt, nothing shows that the moves were unrecorded.
			allCorrupt := w.on("corrupt") && w.on("hideids") && bridge.Of(w.db).Options().ReadOnly
			if !allCorrupt {
				checkUndecided(w, arenaKind)
			}
			w.tryMistakes()
		}
		kind := arenaKind
		kind.Labels = labelArena
		if w.Arenas%2 == 1 && !w.on("shared") { // Labels changes without a new version.
			kind.Labels = relabelArena
		}
		s, err := sp.Register(w.db, kind)
		w.must("Register", err)
		w.arenas = &arenaStore{s, kind.Labels}
	}
}

func (w *world) openArena() {
	if w.arenas != nil {
		w.Arenas++
		_, err := w.arenas.Append(ctx, fmt.Sprint(w.Arenas), opened{Number: w.Arenas})
		w.must("open an arena", err)
	}
}

func (w *world) checkArenas() {
	for i := 1; w.arenas != nil && i <= w.Arenas; i++ {
		st, err := w.arenas.Load(ctx, fmt.Sprint(i))
		w.must("Load of an arena", err)
		w.same("an arena", i, []any{arena{Number: i}, uint64(1)}, []any{st.Value, st.Seq})
		var found []string
		for h, err := range w.arenas.List(ctx, sp.ListOptions{Label: w.arenas.labels(&st.Value)[0]}) {
			w.must("List of the arenas", err)
			found = append(found, h.ID)
		}
		w.same("the arenas with a label", i, []string{st.ID}, found)
	}
}
