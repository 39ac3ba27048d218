// Package watchdog reports calls that take long, without setting a timer for each call.
package watchdog

import (
	"sync"
	"time"
)

// A Watchdog watches a series of calls, one at a time. Setting a timer can wake a thread, so the
// Watchdog keeps the timer of an earlier call, and sets it again only when it has fired.
type Watchdog struct {
	limit time.Duration
	slow  func(took time.Duration) (again bool)

	mu       sync.Mutex
	began    time.Time // of the current call; zero if there is none
	set      bool      // a timer is running
	reported bool      // slow has returned false for the current call
}

// New returns a Watchdog that calls slow when a call has taken limit, and again after each further
// limit until slow returns false. [Watchdog.End] waits until slow has returned.
func New(limit time.Duration, slow func(took time.Duration) (again bool)) *Watchdog {
	return &Watchdog{limit: limit, slow: slow}
}

// Begin marks the start of a call.
func (w *Watchdog) Begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Now()
	if !w.set {
		w.set = true
		time.AfterFunc(w.limit, w.check)
	}
}

// End marks the end of the call. If slow has returned false for it, reported is set, and took is
// the duration of the call.
func (w *Watchdog) End() (took time.Duration, reported bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reported {
		took, reported = time.Since(w.began), true
	}
	w.began, w.reported = time.Time{}, false
	return took, reported
}

func (w *Watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch took := time.Since(w.began); {
	case w.began.IsZero():
		w.set = false
	case took < w.limit:
		time.AfterFunc(w.limit-took, w.check)
	case w.slow(took):
		time.AfterFunc(w.limit, w.check)
	default:
		w.set, w.reported = false, true
	}
}
