package handover

import (
	"sync"
	"testing"
	"time"
)

// HoldTicks stops the clock of all timeouts that are counted in ticks, until start is closed. It
// affects the entire process, and must be called before Serve.
func HoldTicks(start <-chan struct{}) {
	ticks = func(d time.Duration) <-chan time.Time { return ticksAfter(start, d) }
}

// HoldClocks is like HoldTicks for two servers that t runs in this process. The old server's wait
// for the new one, whose Options.Timeout is timeout, begins when old is closed. All other timeouts
// begin when others is closed. t must not be parallel.
func HoldClocks(t *testing.T, timeout time.Duration, old, others <-chan struct{}) {
	original := ticks
	ticks = func(d time.Duration) <-chan time.Time {
		if d == (timeout+killGrace)/beats {
			return ticksAfter(old, d)
		}
		return ticksAfter(others, d)
	}
	t.Cleanup(func() { ticks = original })
}

func ticksAfter(start <-chan struct{}, d time.Duration) <-chan time.Time {
	ticker := time.NewTicker(d)
	ticker.Stop()
	go func() {
		<-start
		ticker.Reset(d)
	}()
	return ticker.C
}

// HoldGrace keeps hijackGrace from beginning until start is called, in all servers that t starts
// afterwards. t must not be parallel.
func HoldGrace(t *testing.T) (start func()) {
	started, original := make(chan struct{}), afterGrace
	afterGrace = func(f func()) {
		go func() {
			<-started
			original(f)
		}()
	}
	t.Cleanup(func() { afterGrace = original })
	return sync.OnceFunc(func() { close(started) })
}
