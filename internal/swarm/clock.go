package swarm

import "fmt"

// moveClock changes the clock by about delta microseconds. The clock never shows the same time
// twice, so that a time identifies a record. Timers that become due start to fire; see settle.
func (w *world) moveClock(delta int64) {
	w.Clock += delta
	for w.Times[w.Clock] {
		w.Clock++
	}
	w.Times[w.Clock] = true
	w.Tick++
	w.tell(note{Clock: w.Clock})
	for _, n := range w.Model.names() {
		if m := w.afterTimer(n, w.Model[n]); m != nil {
			w.intend(n, m)
		}
	}
	w.now.Store(w.Clock)
}

// timerSpan is a time in microseconds after which every timer has run out.
const timerSpan = 3000

func (w *world) opWait(name) {
	w.log("the clock jumps ahead")
	w.moveClock(timerSpan)
}

// opClockBack sets the clock back, either into the last few operations or beyond all timers.
func (w *world) opClockBack(name) {
	delta := 2 + w.rng.Int64N(pick(w.rng, []int64{30, 2 * timerSpan}))
	w.log("the clock goes back by %d", delta)
	w.moveClock(-delta)
}

// afterTimer returns a game after the event of its timer, or nil if the timer is not due.
func (w *world) afterTimer(n name, m *machine) *machine {
	if m.missing() != nil || !m.last().State.due(w.Clock) {
		return nil
	}
	d := w.draftOn(n, m)
	w.must("the model", d.move(move{Name: "timeout"}))
	d.last().Timer = true
	return d.finish("")
}

// awaitTimers waits until the timers that are due have fired.
func (w *world) awaitTimers() {
	for _, n := range w.Model.names() {
		m := w.afterTimer(n, w.Model[n])
		if m == nil {
			continue
		}
		w.log("  the timer of %v is due", n)
		w.eventually("a timer does not fire", func() error {
			st, err := w.stores[n.Kind].load(n.ID)
			if err == nil && st.Seq < m.seq() {
				err = fmt.Errorf("%v is at %d, want %d", n, st.Seq, m.seq())
			}
			return err
		})
		w.commit(n, m)
		w.use("timers")
	}
}
