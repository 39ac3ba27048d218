package queue

import (
	"sync"
	"sync/atomic"
)

// A Round stands for the items of one group.
type Round struct {
	ran      chan struct{}
	sleepers atomic.Int32 // goroutines in Wait
	awaited  atomic.Bool  // the committer waits until there are none
	work     *sync.Cond   // wakes the committer
}

// Ran returns a channel that is closed when the group has run.
func (r *Round) Ran() <-chan struct{} { return r.ran }

// Wait waits until the group has run or cancel is closed. cancel may be nil. Unlike a receive from
// Ran, it gives the caller a chance to join the next group.
func (r *Round) Wait(cancel <-chan struct{}) {
	r.sleepers.Add(1)
	if cancel == nil {
		<-r.ran
	} else {
		select {
		case <-r.ran:
		case <-cancel:
		}
	}
	if r.sleepers.Add(-1) == 0 && r.awaited.Load() {
		r.work.L.Lock()
		r.work.Signal()
		r.work.L.Unlock()
	}
}
