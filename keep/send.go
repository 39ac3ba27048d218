package keep

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
)

// send implements [Store.Send].
func (s *store) send(id string, game any, lock sync.Locker, send func()) {
	if game == nil {
		s.logError("a game cannot be saved, so its message is discarded", id, errNilGame)
		return
	}
	t := s.track(game)
	s.typ.rooms.sending(t.bindings, id, s.opening)
	o := &t.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) >= maxWaiting {
		o.overflow++
		if o.overflow == 1 {
			s.logError("too many messages are waiting for a save, so further ones are discarded", id, nil)
		}
		return
	}
	if o.id != id {
		if o.unsaved() {
			s.logChangedID(o.id, id)
		}
		o.id = strings.Clone(id)
	}
	o.waiting = append(o.waiting, send)
	if lock != nil && !o.flushing {
		o.flushing = true
		go s.flush(game, lock)
	}
}

const maxWaiting = 1 << 16

// deliver calls the waiting send functions with numbers below end. The caller holds the game's
// lock. If a function panics, for example because its connection has been closed, deliver logs the
// panic and continues, so that the other players still get their messages.
func (s *store) deliver(id string, o *outbox, end uint64) {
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

// emptyOutbox is called once a game has been reloaded. It calls the send functions whose save has
// succeeded, and discards the others, because the reload has undone their moves. The caller holds
// the game's lock, and has waited for the game's pending writes.
func (s *store) emptyOutbox(id string, o *outbox) {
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
func (s *store) flush(game any, lock sync.Locker) {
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
			select {
			case <-time.After(pauses.Next()):
			case <-t.outbox.whenEmpty(): // by Save or Reload
				pauses.Reset()
			case <-s.bridge.Closing():
				t.outbox.discard()
			}
		}
	}
}

// flushOnce saves a game, waits until the save is durable, and calls the send functions that waited
// for it. It saves the game under the ID that was passed to the latest Send, and returns that ID.
func (s *store) flushOnce(game any, lock sync.Locker, t *tracked) (id string, err error) {
	ctx, o := context.Background(), &t.outbox
	var ack *savepoint.Ack
	var v *saving
	var end uint64
	if err := recovered(func() { // Kind.Phase may panic, for example.
		lock.Lock()
		defer lock.Unlock()
		id, end = o.latest()
		if o.idle() { // Save or Reload came first.
			return
		}
		v, ack = s.start(ctx, id, game, true)
		if v.refused {
			if v.situation == outdated {
				o.discard() // Once the lock is free, the game may be reloaded and send again.
				ack = nil
			}
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.ack, o.covered = ack, end
	}); err != nil {
		(&saving{store: s, id: id, tracked: t}).reportFailure(nil, err)
		return id, err
	} else if ack == nil {
		return id, nil
	}
	if s.snapshotOnly { // Go would wait for the next snapshot.
		_ = s.machines.DB().Flush(ctx) // The Ack has the result for this game.
	}
	if err := ack.Err(); err != nil {
		return id, err
	}
	v.forgetPrevious()
	if v.awaitsRepair {
		return id, ErrStale
	}
	lock.Lock()
	defer lock.Unlock()
	if v.refused && v.loses {
		v.reportRefusal(nil, true)
	}
	s.deliver(id, o, end)
	return id, nil
}

func (s *store) logChangedID(from, to string) {
	s.logError("a game's ID has changed while messages were waiting, so their move may be missing under the old ID: call Save before you change the ID",
		from, fmt.Errorf("the new ID is %q", to))
}

func (s *store) logError(message, id string, err error) {
	attrs := []any{"kind", s.typ.Name, "id", id}
	if err != nil {
		attrs = append(attrs, "error", err)
	}
	s.bridge.Logger().Error(message, attrs...)
}
