package keep

import (
	"sync"

	"github.com/liap-tui/savepoint"
)

// An outbox holds the sends of one game: the functions that were passed to Store.Send, and that
// wait for a save. Sends are numbered from 0. They are called in order, by one goroutine at a time.
// That goroutine holds the game's lock, which may be a read lock.
type outbox struct {
	mu       sync.Mutex
	id       string // of the latest Send
	waiting  []func()
	done     uint64        // the number of waiting[0]
	due      uint64        // the sends before this number are saved
	overflow int           // sends that were discarded since waiting was last empty
	flushing bool          // a goroutine runs flush
	calling  bool          // a goroutine runs deliver
	emptied  chan struct{} // see whenEmpty

	ack     *savepoint.Ack // of the latest save by flush
	covered uint64         // the save of ack includes the sends before this number
}

// latest returns the game ID that was passed to the latest Store.Send, and the number that the next
// send function will get.
func (o *outbox) latest() (id string, end uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.id, o.done + uint64(len(o.waiting))
}

// idle reports whether no send function is waiting to be called.
func (o *outbox) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.waiting) == 0
}

// unsaved reports whether a send function is waiting for a save. The caller holds o.mu.
func (o *outbox) unsaved() bool { return max(o.due, o.done) < o.done+uint64(len(o.waiting)) }

// waitsFor reports whether a send function is waiting for a save under an ID.
func (o *outbox) waitsFor(id string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.id == id && o.unsaved()
}

// release marks the send functions with numbers below end as due, because their save is durable. It
// reports whether the caller must now call them. The result is false if none is due, or if another
// goroutine is already calling them.
func (o *outbox) release(end uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.due = max(o.due, end)
	if o.calling || o.done >= o.due {
		return false
	}
	o.calling = true
	return true
}

// next removes and returns the first send function if it is due, which means that its save is
// durable. Otherwise ok is false, and the caller must stop calling send functions.
func (o *outbox) next() (send func(), ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.done >= o.due {
		o.calling = false
		return nil, false
	}
	send, o.waiting[0] = o.waiting[0], nil
	o.done, o.waiting = o.done+1, o.waiting[1:]
	if len(o.waiting) == 0 {
		o.reset()
	}
	return send, true
}

// discard drops the send functions that are still waiting for a save, without calling them.
func (o *outbox) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.done < o.due { // They are being called. The others keep their numbers.
		clear(o.waiting[o.due-o.done:])
		o.due = o.done + uint64(len(o.waiting))
		return
	}
	o.done += uint64(len(o.waiting))
	o.reset()
}

// reset empties the outbox. The caller holds o.mu.
func (o *outbox) reset() {
	if o.emptied != nil {
		close(o.emptied)
	}
	o.waiting = nil
	o.overflow = 0
	o.emptied = nil
}

// whenEmpty returns a channel that is closed once no send function is waiting.
func (o *outbox) whenEmpty() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := make(chan struct{})
	o.emptied = c
	if len(o.waiting) == 0 {
		o.reset()
	}
	return c
}

// stopFlushing reports whether the goroutine that runs store.flush must exit, because no send
// function is waiting. If so, it clears o.flushing, so that the next Send starts a new goroutine.
func (o *outbox) stopFlushing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushing = len(o.waiting) > 0
	return !o.flushing
}
