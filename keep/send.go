package keep

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/pace"
)

// Send delays a message to your players until the game has been saved, so that no player sees a
// move that a crash could lose. Call it wherever you would send a message. The last argument, send,
// is a callback that does the actual sending. If the callback is nil, the game is only saved.
//
// Send returns immediately. In the background, the Store saves the game as soon as the game's lock
// is free, and runs the callback once the save is durable. Because the save waits for the lock, it
// never stores half a move, even if your rules call Send in the middle of the move. One save may
// cover several moves. The callbacks of one game run in order. Encode the message before you call
// Send, because the game may have changed by the time the callback runs.
//
// The lock argument is the lock that guards the game. You may call Send with or without holding it.
// The Store takes the lock to read the game and to run the callback, so the callback must not take
// it. The Store does not hold the lock while it waits for the disk.
//
// The lock may be nil, for example if a single goroutine owns the game. The game is then not saved
// in the background, and the callback waits for your next [Store.Save]. So call Save after the
// game's last Send. With or without a lock, Save runs the waiting callbacks before it returns,
// unless an earlier callback is still running. It does so under any ID, so save a game under its
// own ID before you save a copy of it under another.
//
// If a save fails, the error is logged, the callbacks keep waiting, and the save is retried.
// Waiting callbacks are discarded by Reload and Revert, and when the database is closed or has
// stopped accepting writes. At most 65,536 can wait for one game; any more are discarded.
//
// Each ID has one owner: the game that was loaded under it, until a new game is passed to Send or
// saved under the same ID. For a former owner, and for a game that has been deleted, Send saves
// nothing, but the callback still runs. So a late message from a finished game neither recreates
// that game nor overwrites its successor.
//
// If the process closes the file and opens it again, a game from before is still saved, until a
// copy that was loaded since is passed to Send or saved. Then its callbacks are discarded, and a
// Save that would run them fails with savepoint.ErrClosed.
//
// On a nil Store, Send runs the callback immediately, so that the tests of your rules need no
// database.
func (s *Store[T]) Send(id string, game *T, lock sync.Locker, send func()) {
	if s == nil {
		if send != nil {
			send()
		}
		return
	}
	if game == nil {
		s.logError("a game cannot be saved, so its message is discarded", id, errNilGame)
		return
	}
	t := s.track(game)
	s.typ.owners.sending(t.tenure, id, s.opening)
	o := &t.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) >= maxWaiting {
		if o.overflow++; o.overflow == 1 {
			s.logError("too many messages are waiting for a save, so further ones are discarded", id, nil)
		}
		return
	}
	o.id = id
	o.waiting = append(o.waiting, send)
	if lock != nil && !o.flushing {
		o.flushing = true
		go s.flush(game, lock)
	}
}

const maxWaiting = 1 << 16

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

// release marks the send functions with numbers below end as due, because their save is durable. It
// reports whether the caller must now call them. The result is false if none is due, or if another
// goroutine is already calling them.
func (o *outbox) release(end uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.due = max(o.due, end); o.calling || o.done >= o.due {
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
	if o.done, o.waiting = o.done+1, o.waiting[1:]; len(o.waiting) == 0 {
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
	o.waiting, o.overflow, o.emptied = nil, 0, nil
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

// stopFlushing reports whether the goroutine that runs Store.flush must exit, because no send
// function is waiting. If so, it clears o.flushing, so that the next Send starts a new goroutine.
func (o *outbox) stopFlushing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushing = len(o.waiting) > 0
	return !o.flushing
}

// deliver calls the waiting send functions with numbers below end. The caller holds the game's
// lock. If a function panics, for example because its connection has been closed, deliver logs the
// panic and continues, so that the other players still get their messages.
func (s *Store[T]) deliver(id string, o *outbox, end uint64) {
	if !o.release(end) {
		return
	}
	for send, ok := o.next(); ok; send, ok = o.next() {
		if send == nil {
			continue
		}
		if err := recovered(send); err != nil {
			s.logError("a function that was passed to Send panicked", id, err)
		}
	}
}

func recovered(fn func()) (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("panic: %v\n%s", x, debug.Stack())
		}
	}()
	fn()
	return nil
}

// settle empties the outbox when a game is reloaded. It calls the send functions whose save has
// succeeded, and discards the others, because the reload undoes their moves. The caller holds the
// game's lock, and has waited for the game's pending writes.
func (s *Store[T]) settle(id string, o *outbox) {
	o.mu.Lock()
	ack, covered := o.ack, o.covered
	o.mu.Unlock()
	if ack != nil && ack.Err() == nil {
		s.deliver(id, o, covered)
	}
	o.discard()
}

// The shortest and the longest pause before a failed save is retried.
const (
	firstRetry = 100 * time.Millisecond
	lastRetry  = 10 * time.Second
)

// flush runs in a goroutine that Send starts. It repeatedly saves the game and calls the waiting
// send functions, until none is left.
func (s *Store[T]) flush(game *T, lock sync.Locker) {
	t := s.track(game)
	pauses := pace.Backoff{First: firstRetry, Max: lastRetry}
	for !t.outbox.stopFlushing() {
		switch id, err := s.flushOnce(game, lock, t); {
		case err == nil:
			pauses.Reset()
		case errors.Is(err, savepoint.ErrClosed):
			t.outbox.discard()
		case errors.Is(err, savepoint.ErrStopped) || errors.Is(err, savepoint.ErrReadOnly):
			s.logError("a game cannot be saved, so its messages are discarded: restart the server", id, err)
			t.outbox.discard()
		default:
			if !errors.Is(err, errContested) {
				s.logError("a game cannot be saved, so its messages are delayed", id, err)
			}
			select {
			case <-time.After(pauses.Next()):
			case <-t.outbox.whenEmpty(): // by Save or Reload
				pauses.Reset()
			case <-bridge.Of(s.machines.DB()).Closing():
				t.outbox.discard()
			}
		}
	}
}

// flushOnce saves a game, waits until the save is durable, and calls the send functions that waited
// for it. It saves the game under the ID that was passed to the latest Send, and returns that ID.
func (s *Store[T]) flushOnce(game *T, lock sync.Locker, t *tracked) (id string, err error) {
	ctx, o := context.Background(), &t.outbox
	var ack *savepoint.Ack
	var end uint64
	if err := recovered(func() { // Kind.Phase may panic, for example.
		lock.Lock()
		defer lock.Unlock()
		id, end = o.latest()
		if o.idle() { // Save or Reload came first.
			return
		}
		ack = s.start(ctx, id, game, true)
		if isClosed(ack.Done()) && errors.Is(ack.Err(), errOutdated) {
			o.discard() // Once the lock is free, the game may be reloaded and send again.
			ack = nil
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.ack, o.covered = ack, end
	}); err != nil || ack == nil {
		return id, err
	}
	if s.snapshotOnly { // Go would wait for the next snapshot.
		_ = s.machines.DB().Flush(ctx) // The Ack has the result for this game.
	}
	if err := ack.Err(); err != nil {
		return id, err
	}
	lock.Lock()
	defer lock.Unlock()
	s.deliver(id, o, end)
	return id, nil
}

func (s *Store[T]) logError(message, id string, err error) {
	attrs := []any{"kind", s.typ.Name, "id", id}
	if err != nil {
		attrs = append(attrs, "error", err)
	}
	bridge.Of(s.machines.DB()).Logger().Error(message, attrs...)
}
