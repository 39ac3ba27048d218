package swarm

import (
	"strings"
	"sync"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// warnStray is part of the report that a function other than Apply has changed a state.
const warnStray = "only events may change the state"

// strayChecks holds the moves whose Check changes the state, for as long as they are being made.
var strayChecks sync.Map

// stray changes a state as no function but Apply may.
func (c *core) stray() { c.Padding += "stray" }

// checkOrStray is the application's Check.
func (mv move) checkOrStray(c *core) error {
	if _, strays := strayChecks.Load(mv); strays {
		c.stray()
	}
	return mv.check(c)
}

// opStray changes a small recorded state in Check, View or Update, and then makes a move. The model
// ignores the change, so every later comparison checks that it was not recorded.
func (w *world) opStray(n name) {
	m := w.Model[n]
	if !w.recordsMoves(n) || w.keeps(n) || m.missing() != nil || !w.isSmall(m.last().State) {
		return
	}
	mv := move{Name: "peek", N: w.rng.Int64()}
	wr := w.newAppend(n, mv, true)
	if w.predict(wr).err != nil {
		return
	}
	for range 20 { // The library checks a kind's first calls in another way.
		_, err := w.stores[n.Kind].view(n.ID)
		w.must("View", err)
		_, err = w.stores[n.Kind].update(n.ID, &callback{steps: []step{{what: "refuse"}}})
		w.expect("Update", errRule, err)
	}
	found := w.db.Stats().Mutations.Count
	switch where := w.rng.IntN(3); {
	case where == 0 && w.withinBudget():
		w.log("the Check of the next move changes the state")
		strayChecks.Store(mv, true)
		defer strayChecks.Delete(mv)
	case where == 1:
		w.log("a View changes the state")
		w.must("View", w.stores[n.Kind].(eventStore).strayInView(n.ID))
		found = -1 // The game may be evicted with the change, which then is never found.
	default:
		wr = w.newUpdate(n, []step{{what: "stray"}, {what: "move", move: mv}}, true)
	}
	w.write(wr)
	if w.db.Stats().Mutations.Count == found {
		w.fail("a stray change is not reported", "%v", n)
	}
	w.checkLatest(n)
	w.use("stray")
}

// isSmall reports whether the library certainly counts a state as small.
func (s *setup) isSmall(g game) bool {
	return g.Core.Padding == "" && !isLowered("sampling.SmallState")
}

// withinBudget reports whether the kinds certainly have the budget to compare a state before each move.
func (s *setup) withinBudget() bool {
	return !s.on("overbudget") && !s.on("big") && !s.on("streak")
}

func (t typedStore[S]) strayInView(id string) error {
	return t.Store.View(ctx, id, func(st *sp.State[S]) error {
		coreOf(&st.Value).stray()
		return nil
	})
}

// showsStray reports whether d is the change of a View, which stays in the live state until the next
// move. Only a concurrent Verify can find it there.
func (w *world) showsStray(d report.Divergence) bool {
	onlyPadding := strings.Count(d.What, " != ") == 1 && strings.HasSuffix(d.What, `Padding: "" != "stray"`)
	return w.on("stray") && strings.Contains(d.What, "the live state") && onlyPadding
}

// strayed reports whether the feature "stray" explains a reason of DB.Health.
func (w *world) strayed(r report.HealthReason) bool {
	return w.on("stray") && r.What == "mutation"
}
