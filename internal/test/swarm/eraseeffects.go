package swarm

import (
	"errors"
	"slices"
	"strings"

	sp "github.com/liap-tui/savepoint"
)

// A redaction leaves every value that does not derive from the erased data as it was. With the
// feature "deal", a move picks a seat by the order of the names, which an erased name can change.
// Such a redaction must be refused, and RedactOptions.AsPlayed must keep the seat.

// opener is the key in core.Counts of the seat, from 1, whose name sorted first at the latest deal.
const opener = "opener"

// errSideEffect is the prediction for a redaction that would change who opens.
var errSideEffect = errors.New("a value that is not made of the name would change")

// deal is the rule of the move "deal".
func deal(c *core) {
	if len(c.Players) > 0 {
		c.Counts[opener] = int64(1 + slices.Index(c.Players, slices.Min(c.Players)))
	}
}

// seatAndDeal prepares a game so that erasing a player may change who opens.
func (w *world) seatAndDeal(n name, who string) {
	if !w.on("deal") || w.keeps(n) || sourceFor(w.opSeed, "deal").IntN(2) == 0 {
		return
	}
	for _, mv := range []move{{Name: "join", Who: who}, {Name: "join", Who: "eve"}, {Name: "deal"}} {
		w.write(w.newAppend(n, mv, true))
		w.awaitTimers()
	}
}

// hasSideEffect reports whether a replay of the redacted game gives another seat the opening.
func (red *redaction) hasSideEffect(old *machine) bool {
	m := red.applyTo(old)
	for seq := old.Base + 1; seq <= old.seq(); seq++ {
		if m.record(seq).State.Core.Counts[opener] != old.record(seq).State.Core.Counts[opener] {
			return true
		}
	}
	return false
}

// redactWithSideEffect checks that a redaction is refused, and follows the advice in the error.
func (w *world) redactWithSideEffect(n name, red *redaction) {
	old := w.Model[n]
	// Redact may be unable to replay the deal. It then keeps the seat, which the model cannot replay,
	// or is refused for another reason.
	if w.hasObstacle(n, red) || w.mayLeaveDoubt(old) {
		return
	}
	w.log("%v %v, which has a side effect", red, n)
	err := w.stores[n.Kind].redact(n.ID, red)
	if !errors.Is(err, sp.ErrUnsupported) || !strings.Contains(err.Error(), "Core.Counts") {
		w.fail("Redact changes a value that is not made of the name", "%v: %v", n, err)
	}
	w.checkGame(n)
	w.use("deal")
	// The model cannot replay the result, so the game has to go before a kill can leave it behind.
	if !old.allRecorded() || !w.on("purge") || w.on("kill") || old.mentions(red.who, old.Base+1) {
		return
	}
	m := red.applyTo(old)
	for seq := old.Base + 1; seq <= old.seq(); seq++ {
		m.record(seq).State.Core.Counts = old.record(seq).State.Core.Counts
	}
	red.asPlayed = true
	w.change("Redact as played", n, m, nil, func() error { return w.stores[n.Kind].redact(n.ID, red) })
	w.awaitTimers()
	w.checkGame(n)
	w.opPurge(n)
}

// chooseEverywhere sometimes sets RedactOptions.Everywhere, if the redaction reaches all mentions.
func (w *world) chooseEverywhere(n name, red *redaction) {
	m := w.Model[n]
	if w.on("everywhere") && !w.keeps(n) && !m.mentions(red.who, m.Base+1) {
		red.everywhere = sourceFor(w.opSeed, "everywhere").IntN(3) > 0
	}
}
