package swarm

import (
	"fmt"

	sp "github.com/liap-tui/savepoint"
)

// With the feature "newkind", the update has a further kind. Each of its deploys adds an arena,
// which must outlast the previous release.
type (
	arena  struct{ Number int }
	opened arena
)

func (e opened) Apply(a *arena, _ sp.Meta) error {
	a.Number = e.Number
	return nil
}

var arenaKind = sp.Kind[arena]{Name: "arena", Events: sp.Events[arena]{"opened": opened{}}, Unrecorded: true, Strategy: sp.Hybrid}

func (w *world) registerArenas() {
	if w.arenas = nil; w.has("newkind") {
		if w.Arenas > 0 {
			checkUndecided(w, arenaKind)
		}
		var err error
		w.arenas, err = sp.Register(w.db, arenaKind)
		w.must("Register", err)
	}
}

func (w *world) openArena() {
	if w.arenas != nil {
		w.Arenas++
		_, err := w.arenas.Append(ctx, fmt.Sprint(w.Arenas), opened{w.Arenas})
		w.must("open an arena", err)
	}
}

func (w *world) checkArenas() {
	for i := 1; w.arenas != nil && i <= w.Arenas; i++ {
		st, err := w.arenas.Load(ctx, fmt.Sprint(i))
		w.must("Load of an arena", err)
		w.same("an arena", i, []any{arena{i}, uint64(1)}, []any{st.Value, st.Seq})
	}
}
