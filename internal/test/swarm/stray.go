package swarm

import (
	"slices"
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

// strayApplies holds, for a move that is being made, a mistake that its first Apply makes.
var strayApplies sync.Map

// strayInApply makes the mistake that strayApplies has for the move, if any.
func (mv move) strayInApply(c *core, x *index) {
	if mistake, ok := strayApplies.LoadAndDelete(mv); ok {
		mistake.(func(*core, *index))(c, x)
	}
}

// opStray makes a move in a recorded game, together with a mistake of the application. A change by
// Check or View is undone, and shared memory is copied. A change by the callback of an Update fails
// the write, and so does a value that storing would change. Every later comparison checks that the
// mistake was not recorded.
func (w *world) opStray(n name) {
	m := w.Model[n]
	if !w.recordsMoves(n) || w.keeps(n) || m.missing() != nil {
		return
	}
	mv := move{Name: "peek", N: w.rng.Int64()}
	wr := w.newAppend(n, mv, true)
	if w.predict(wr).err != nil {
		return
	}
	defer strayApplies.Delete(mv)
	var shared []string
	reported := w.db.Stats().Mutations.Count
	switch w.rng.IntN(5) {
	case 0:
		w.log("the Check of the next move changes the state")
		strayChecks.Store(mv, true)
		defer strayChecks.Delete(mv)
		reported++
	case 1:
		w.log("a View changes the state") // The game may be evicted before the change is found.
		w.must("View", w.stores[n.Kind].(eventStore).strayInView(n.ID, &w.strayViews))
	case 2:
		steps := []step{{what: "move", move: mv}}
		wr = w.newUpdate(n, slices.Insert(steps, w.rng.IntN(2), step{what: "stray"}), true)
	case 3:
		w.log("the Apply of the next move puts an unregistered struct into an any")
		strayApplies.Store(mv, func(_ *core, x *index) { x.Spare = tally{} })
		wr.plan = func(*draft) error { return sp.ErrBadEvent }
	default:
		w.log("the Apply of the next move shares memory")
		strayApplies.Store(mv, func(c *core, _ *index) {
			shared = slices.Clone(c.Players)
			c.Players = shared
		})
	}
	w.write(wr)
	clear(shared)
	if w.db.Stats().Mutations.Count < reported {
		w.fail("a stray change is not reported", "%v", n)
	}
	st, err := w.stores[n.Kind].view(n.ID)
	w.must("View", err)
	w.sameState("View", n, w.Model[n].seq(), st)
	w.use("stray")
}

func (t typedStore[S]) strayInView(id string, seqs *sync.Map) error {
	return t.Store.View(ctx, id, func(st *sp.State[S]) error {
		seqs.Store(st.Seq, true)
		coreOf(&st.Value).stray()
		return nil
	})
}

// showsStray reports whether d is the change of a View, which stays in the live state until the next
// move. Only a concurrent Verify can find it there.
func (w *world) showsStray(d report.Divergence) bool {
	onlyPadding := strings.Count(d.What, " != ") == 1 && strings.HasSuffix(d.What, `Padding: "" != "stray"`)
	_, changed := w.strayViews.Load(d.At)
	return changed && strings.Contains(d.What, "the live state") && onlyPadding
}

// strayed reports whether the feature "stray" explains a reason of DB.Health.
func (w *world) strayed(r report.HealthReason) bool {
	return w.on("stray") && r.What == "mutation"
}
