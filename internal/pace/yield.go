package pace

import (
	"sync/atomic"
	"time"
)

const (
	yieldSlice = time.Millisecond       // the length of a period of work, and of the sleep that follows it
	yieldQuiet = 100 * time.Millisecond // after this long without activity, work runs at full speed
)

// A Yielder keeps a long computation from delaying requests, by making it sleep for half of the
// time while the process has other activity.
//
// The Go runtime lets a goroutine run for 10 ms, and rarely polls the network while all processors
// are busy. A request that passes through several goroutines can wait that long at each of them.
// runtime.Gosched is not enough, because it does not make the runtime poll the network.
//
// A Yielder is safe for concurrent use. A nil Yielder never sleeps.
type Yielder struct {
	activity *atomic.Int64
	began    time.Time
	seen     atomic.Int64 // the last value of activity
	// These are durations since began.
	resumed, activeUntil atomic.Int64
}

// NewYielder returns a Yielder that sleeps only while the counter activity keeps increasing.
func NewYielder(activity *atomic.Int64) *Yielder {
	y := &Yielder{activity: activity, began: time.Now()}
	y.seen.Store(activity.Load())
	return y
}

// Yield sleeps for yieldSlice if the caller has worked at least that long since the last sleep, and
// there has been foreground work recently. Call it between small units of work.
func (y *Yielder) Yield() {
	if y == nil {
		return
	}
	now := int64(time.Since(y.began))
	if now-y.resumed.Load() < int64(yieldSlice) {
		return
	}
	if n := y.activity.Load(); y.seen.Swap(n) != n {
		y.activeUntil.Store(now + int64(yieldQuiet))
	}
	if now < y.activeUntil.Load() {
		time.Sleep(yieldSlice)
	}
	y.resumed.Store(int64(time.Since(y.began)))
}
