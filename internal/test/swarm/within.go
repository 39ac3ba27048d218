package swarm

import (
	"fmt"
	"slices"
	"time"

	sp "github.com/liap-tui/savepoint"
)

// With the feature "within", writes get the option Within, and operations often begin while such
// writes are waiting. A run checks that:
//
//  1. A write whose Ack has resolved is stored, and survives a kill.
//  2. The Acks of a game resolve in order.
//  3. A write with a short delay is stored although no call waits for it.
//  4. No call waits until a long delay has run out.
//
// The feature does not draw from world.rng, so that it leaves the choices of an operation as they are.

// longDelay is the longest that Within accepts. It exceeds environment.waitLimit.
const longDelay = time.Minute

var delays = []time.Duration{100 * time.Microsecond, 2 * time.Millisecond, longDelay, longDelay}

// randomDelay returns the argument of Within for the next write to a game, or 0 for no such option.
func (w *world) randomDelay(n name) time.Duration {
	r := sourceFor(w.opSeed, "delay", n, w.Model[n].seq())
	if !w.on("within") || r.IntN(3) == 0 {
		return 0
	}
	return pick(r, delays)
}

// maybeTick sometimes makes ticks before an operation.
func (w *world) maybeTick(n name) {
	if sourceFor(w.opSeed, "maybe tick").IntN(8) == 0 {
		w.tick(n)
	}
}

// tick makes a few moves with Within, mostly in game n, and usually leaves some of them waiting.
func (w *world) tick(n name) {
	if !w.on("within") {
		return
	}
	r := sourceFor(w.opSeed, "tick", w.Tick)
	for range 1 + r.IntN(3) {
		game := pick(r, []name{n, n, {r.IntN(len(w.Strategies)), randomID(r)}})
		mv := move{Name: "add", N: 1}
		wr := w.newAppend(game, mv, false)
		if r.IntN(2) == 0 {
			wr = w.newUpdate(game, []step{{what: "move", move: mv}, {what: "move", move: mv}}, false)
		}
		wr.options.within = pick(r, delays)
		w.write(wr)
		if r.IntN(3) == 0 {
			w.awaitShortDelays()
		}
		w.collectAcks()
		w.nextStep()
	}
	if r.IntN(2) == 0 {
		w.refuseTick(n, pick(r, delays))
	}
}

// refuseTick makes a durable move, a tick at which the game may shed its encoded state, and a refused
// tick, after which the game must read that state back.
func (w *world) refuseTick(n name, within time.Duration) {
	for i, mv := range []move{{Name: "add", N: 1}, {Name: "add", N: 1}, {Name: "fail"}} {
		wr := w.newAppend(n, mv, i == 0)
		wr.options.within = within
		w.write(wr)
		w.collectAcks()
		w.nextStep()
	}
}

// awaitShortDelays waits for the writes with a short delay, without hurrying them.
func (w *world) awaitShortDelays() {
	for _, a := range w.acks {
		if !a.open || a.within == 0 || a.within == longDelay {
			continue
		}
		w.eventually("a write is not stored after its delay", func() error {
			if !resolved(a.ack) {
				return fmt.Errorf("record %d of %v, within %v", a.seq, a.game, a.within)
			}
			return nil
		})
	}
}

// collectAcks checks the Acks that have resolved by themselves, and announces that their writes are
// durable.
func (w *world) collectAcks() {
	if !w.on("within") {
		return
	}
	latest := map[name]uint64{}
	for i, a := range slices.Backward(w.acks) { // Otherwise an Ack might resolve between two looks.
		switch {
		case !a.open:
		case resolved(a.ack):
			w.must("Ack", a.ack.Err())
			w.tell(note{Resolved: &a.game, Seq: a.seq})
			w.acks[i].open = false
			latest[a.game] = max(latest[a.game], a.seq)
		case latest[a.game] > 0:
			w.fail("Acks resolve out of order", "%v: %d before %d", a.game, latest[a.game], a.seq)
		case a.within > 0:
			w.use("within")
		}
	}
	for _, n := range w.Model.names() {
		if latest[n] == 0 {
			continue
		}
		w.log("  the Acks of %v have resolved up to %d", n, latest[n])
		if stored := w.listedSeq(n); stored < latest[n] {
			w.fail("an Ack resolves before its write is stored", "%v is stored up to %d, want %d", n, stored, latest[n])
		}
	}
}

func resolved(ack *sp.Ack) bool {
	select {
	case <-ack.Done():
		return true
	default:
		return false
	}
}

// hasLongDelay reports whether a write to a game may wait for longer than a run does.
func (w *world) hasLongDelay(n name) bool {
	return slices.ContainsFunc(w.acks, func(a pendingAck) bool {
		return a.game == n && a.within == longDelay && !resolved(a.ack)
	})
}

// stepLimit is how long a step may take while a long delay may be running. It is less than that
// delay, because the step may begin a little after it.
const stepLimit = longDelay * 3 / 4

// watchForDelay fails the run if a step of the operation that begins now exceeds stepLimit, and shows
// where it waits. The caller must call stop when the operation has ended.
func (w *world) watchForDelay() (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.on("within") || w.alarm != nil {
		return func() {}
	}
	w.alarm = time.AfterFunc(stepLimit, func() { w.notice("a call waits for the delay of Within", "%s", allStacks()) })
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.alarm.Stop()
		w.alarm = nil
	}
}
