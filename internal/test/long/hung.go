package long

import (
	"context"
	"testing"
	"time"
)

// Hung returns a channel that receives shortly before the test binary's deadline, so that a test
// can report what hangs. A fixed time limit would also expire on a host that is only busy. Without
// a deadline, the channel never receives.
//
// Do not call Hung in a synctest bubble, which detects deadlocks itself.
func Hung(t interface{ Deadline() (time.Time, bool) }) <-chan time.Time {
	deadline, ok := t.Deadline()
	if !ok {
		return nil
	}
	left := time.Until(deadline)
	return time.After(left - min(left/10, 10*time.Second)) // leave time to report the hang
}

// Context returns a context that is canceled when the test ends, or when Hung would fire.
func Context(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	hung := Hung(t)
	go func() {
		defer cancel()
		select {
		case <-hung:
		case <-ctx.Done():
		}
	}()
	return ctx
}
