package queue

import (
	"sync"
	"sync/atomic"
	"time"
)

// A Round stands for the items of one group.
type Round struct {
	ran      chan struct{}
	sleepers atomic.Int32 // goroutines in Wait
	awaited  atomic.Bool  // the committer waits until there are none
	work     *sync.Cond   // wakes the committer

	held     atomic.Bool // the group waits for more items; changed only under work.L
	due      time.Time   // when timer fires
	timer    *time.Timer
	shortest time.Duration // of the items' delays

	patient int // the group's share of Queue.patient
}

// hold keeps the group from running for at most delay. work.L must be held.
func (r *Round) hold(delay time.Duration) {
	if r.timer != nil && delay >= r.shortest { // An earlier item is due no later.
		return
	}
	r.shortest = delay
	switch due := time.Now().Add(delay); {
	case r.timer == nil:
		r.held.Store(true)
		r.due = due
		r.timer = time.AfterFunc(delay, r.Hurry)
	case due.Before(r.due):
		r.due = due
		r.timer.Reset(delay)
	}
}

// release undoes hold. work.L must be held.
func (r *Round) release() {
	if r.held.Load() {
		r.held.Store(false)
		r.timer.Stop()
		r.work.Signal()
	}
}

// Hurry lets the group run without waiting for more items. r may be nil.
func (r *Round) Hurry() {
	if r != nil && r.held.Load() {
		r.work.L.Lock()
		r.release()
		r.work.L.Unlock()
	}
}

// Ran returns a channel that is closed when the group has run.
func (r *Round) Ran() <-chan struct{} { return r.ran }

// Wait waits until the group has run or cancel is closed. cancel may be nil. Unlike a receive from
// Ran, it gives the caller a chance to join the next group.
func (r *Round) Wait(cancel <-chan struct{}) {
	r.Hurry()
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
