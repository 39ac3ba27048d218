package swarm

import (
	"strings"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// moveClock changes the clock by about delta microseconds. The clock never shows the same time
// twice, so that a time identifies a record. Timers that become due start to fire; see
// awaitBackground.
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

// nextStep moves the clock between two steps of one operation. A timer that the first step has made
// due fires before that, at the time of that step.
func (w *world) nextStep() {
	w.awaitBackground()
	w.moveClock(1)
	w.awaitBackground()
}

// timerSpan is a time in microseconds after which every timer has run out.
const timerSpan = 3000

// opWait moves the clock beyond all timers, or to the last microseconds of a game's timer. It does
// not return to a wrong date.
func (w *world) opWait(n name) {
	delta, early := int64(timerSpan), w.rng.Int64N(4)
	if m := w.Model[n]; w.chance(2) && m != nil {
		if left := m.last().due() - early - w.Clock; 0 < left && left < maxHold {
			delta = left
		}
	}
	w.log("the clock jumps ahead by %d", delta)
	w.moveClock(delta)
}

// maxHold is for how many microseconds a transaction may hold the time of a game.
const maxHold = 10_000_000

// opClockBack sets the clock back, either into the last few operations or beyond all timers. It
// stops at the latest time that holds a game; see acrossBehind for a clock that is slightly behind
// one. Sometimes it corrects a wrong date instead, and then no earlier time may hold a game.
func (w *world) opClockBack(name) {
	delta := 2 + w.rng.Int64N(pick(w.rng, []int64{30, 2 * timerSpan}))
	for _, m := range w.Model {
		for _, t := range m.holdingTimes() {
			if t <= w.Clock {
				delta = min(delta, w.Clock-t)
			}
		}
	}
	if w.sometimes("across", 4) {
		delta = 6 * maxHold // The clock of a run advances by far less.
	}
	w.log("the clock goes back by %d", delta)
	w.moveClock(-delta)
}

// holdingTimes returns the times that the game's later records wait for: those of its transactions,
// and of its returns past a transaction or past such a return.
func (m *machine) holdingTimes() (times []int64) {
	var latest uint64
	for seq := m.First + 1; seq <= m.seq(); seq++ {
		if r := m.record(seq); r.Joint || (r.WentBack && r.From < latest) {
			times, latest = append(times, r.Time), seq
		}
	}
	return times
}

// correctsDates reports whether opClockBack may leave games whose times are a minute in the future.
func (w *world) correctsDates() bool { return w.on("clockback") && w.on("across") }

// mostAhead returns how far in the future the timers may report a game to be.
func (w *world) mostAhead() time.Duration {
	latest := w.Clock
	for t := range w.Times {
		latest = max(latest, t)
	}
	if ahead := time.Duration(latest-w.Clock) * time.Microsecond; ahead > time.Minute {
		return ahead
	}
	return 0
}

// reportsWrongDate reports whether r is about a game in the future, and there can be one.
func (w *world) reportsWrongDate(r report.HealthReason) bool {
	return r.What == "timers" && strings.Contains(r.Text, "in the future") && w.mostAhead() > 0
}

// catchUp moves a clock that was set back beyond all of its earlier times that could hold a game,
// so that a transaction gets the time of the clock.
func (w *world) catchUp() {
	latest := w.Clock
	for t := range w.Times {
		if t <= w.Clock+maxHold {
			latest = max(latest, t)
		}
	}
	if latest > w.Clock {
		w.log("the clock catches up by %d", latest-w.Clock)
		w.moveClock(latest - w.Clock)
		w.awaitBackground()
	}
}

// behind calls fn while the database's clock is behind the model's.
func (w *world) behind(fn func()) {
	delta := 1 + w.rng.Int64N(timerSpan)
	w.log("the database's clock is behind by %d", delta)
	w.now.Store(w.Clock - delta)
	fn()
	w.now.Store(w.Clock)
	w.awaitBackground()
}
