package pace

import (
	"sync/atomic"
	"time"
)

const (
	yieldSlice = time.Millisecond       // of work, and of the sleep that follows it
	yieldQuiet = 100 * time.Millisecond // without activity, after which work runs at full speed
)

// A Yielder keeps a long computation from delaying short ones. The runtime lets a goroutine run for
// 10 ms, and hardly polls the network while all processors are busy. A request that passes through
// several goroutines waits that long at each of them, and runtime.Gosched does not help with the
// network. So a Yielder sleeps for half of the time, as long as a counter of activity is rising.
//
// It is safe for concurrent use. A nil Yielder never sleeps.
type Yielder struct {
	activity *atomic.Int64
	began    time.Time
	seen     atomic.Int64 // the last value of activity
	// These are durations since began.
	resumed, activeUntil atomic.Int64
}

// NewYielder returns a Yielder that sleeps while activity is rising.
func NewYielder(activity *atomic.Int64) *Yielder {
	y := &Yielder{activity: activity, began: time.Now()}
	y.seen.Store(activity.Load())
	return y
}

// Yield sleeps briefly if it is time to. Call it between small units of work.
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
