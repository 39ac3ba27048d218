package keep

import (
	"runtime"
	"sync"
	"weak"

	"github.com/liap-tui/savepoint"
)

// This file decides which game in memory owns an ID.
//
// A life is one game's ownership of an ID. It begins when a game that was not loaded under that ID
// is first passed to Send, Save or Go. It ends when another life begins, or when the game is
// deleted. The copies that Load returns share the life of the stored game. Send stores a game only
// while its life lasts.
//
// A life that begins with Send takes effect at once, because that save is retried until it
// succeeds. One that begins with Save or Go is pending until the save has finished. If that fails,
// the previous life goes on.

// A life is guarded by owners.mu.
type life struct {
	id         string
	prev, next *life // prev is nil once it can no longer be needed

	sent    bool           // Send has been called
	drafted bool           // a save has begun to write the game
	ack     *savepoint.Ack // of that save, while its result is unknown
	stored  bool           // the game has been stored or loaded
	failed  bool           // it was pending, and its save has failed
	former  bool           // the same game had an earlier life that ended

	end ending
}

// An ending says why a life is over.
type ending uint8

const (
	alive     ending = iota
	contested        // a later life is pending
	replaced
	removed   // by Delete or Purge of the underlying store
	discarded // by Store.Delete
)

// settle takes the result of l.ack into account, and returns l.
func (l *life) settle() *life {
	if l.ack != nil {
		select {
		case <-l.ack.Done():
			l.finish(l.ack.Err() == nil && !l.ack.Head().Repeated)
		default:
		}
	}
	return l
}

func (l *life) finish(stored bool) {
	l.ack, l.stored = nil, l.stored || stored
	l.failed = !l.stored && !l.sent
}

// status returns whether l lasts. head is the stored game's head.
func (l *life) status(head savepoint.Head) ending {
	status := l.settle().end
	for n := l.next; n != nil && status <= contested; n = n.next {
		switch {
		case n.settle().stored || n.sent:
			l.end, l.next = replaced, nil
			return replaced
		case !n.failed:
			status = contested
		}
	}
	switch {
	case status == alive && l.failed:
		return replaced
	case status == alive && l.stored && absent(head):
		return removed // It is not recorded, because a recovery may bring the game back.
	}
	return status
}

func absent(head savepoint.Head) bool { return head.Seq == 0 || head.Deleted }

// A tenure holds the lives of one game in memory. It is guarded by owners.mu.
type tenure struct {
	sending *life // of the ID that it was last loaded or sent under
	saving  *life // of the ID that it was last saved under, which may be that of a copy
}

func (t *tenure) lifeOf(id string) *life {
	for _, l := range [...]*life{t.saving, t.sending} {
		if l != nil && l.id == id {
			return l
		}
	}
	return nil
}

// set makes l the game's life under its ID.
func (t *tenure) set(l *life, sending bool) {
	if sending || t.sending == nil || t.sending.id == l.id {
		t.sending = l
	}
	if !sending || t.saving != nil && t.saving.id == l.id {
		t.saving = l
	}
}

// owners holds the latest life of each ID of a kind. An entry is removed when no game in memory
// refers to that life anymore.
type owners struct {
	mu   sync.Mutex
	byID map[string]weak.Pointer[life]
}

func newOwners() *owners { return &owners{byID: map[string]weak.Pointer[life]{}} }

// current returns the latest life of an ID that has not failed, or nil.
func (o *owners) current(id string) *life {
	l := o.byID[id].Value()
	for l != nil && l.settle().failed {
		l = l.prev
	}
	return l
}

// begin makes l the latest life of its ID, and returns it.
func (o *owners) begin(l *life) *life {
	l.prev = o.current(l.id)
	if p := l.prev; p != nil {
		p.next = l
		if before := p.prev; before != nil && (p.stored || p.sent) {
			before.end, before.next, p.prev = max(before.end, replaced), nil, nil
		}
	}
	id, w := l.id, weak.Make(l)
	o.byID[id] = w
	runtime.AddCleanup(l, func(w weak.Pointer[life]) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.byID[id] == w {
			delete(o.byID, id)
		}
	}, w)
	return l
}

// loaded records that a game is a copy of the one that is stored under id.
func (o *owners) loaded(t *tenure, id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := o.current(id)
	switch {
	case l == nil || l.end >= removed:
		l = o.begin(&life{id: id, stored: true, drafted: true})
	case !l.drafted: // A new game has taken the ID, but the stored one is still its predecessor.
		l = &life{id: id, end: replaced}
	}
	t.set(l, true)
}

// sending is called by Send.
func (o *owners) sending(t *tenure, id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := t.lifeOf(id)
	if l == nil || l.settle().failed && !l.former {
		l = o.begin(&life{id: id})
	}
	l.sent = !l.failed
	t.set(l, true)
}

// writing is called with the stored game locked, before a save writes to it. If the game's life
// does not last, and renews returns true for the reason, a new life begins. Otherwise the result is
// nil and that reason.
func (o *owners) writing(t *tenure, id string, head savepoint.Head, renews func(ending) bool) (*life, ending) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := t.lifeOf(id)
	if l == nil || l.settle().failed && !l.former {
		l = o.begin(&life{id: id})
	} else if why := l.status(head); why != alive {
		if !renews(why) {
			return nil, why
		}
		l = o.begin(&life{id: id, former: true})
	}
	l.drafted = true
	t.set(l, false)
	return l, alive
}

// wrote records the result of a save for which writing has returned l: either its Ack, or whether
// it may have stored the game.
func (o *owners) wrote(l *life, ack *savepoint.Ack, stored bool) {
	if l == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case l.settle().stored:
	case ack == nil:
		l.finish(stored)
	case l.ack == nil: // If an earlier save fails, so do those that are queued behind it.
		l.ack = ack
	}
}

// removing is called with the stored game locked, when it is about to be deleted or purged, even if
// it does not exist. A game that has been stored notices that from its head. This ends the life of
// one whose first save is still under way.
func (o *owners) removing(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := o.current(id); l != nil && !l.stored {
		l.end = max(l.end, removed)
	}
}

// isStored reports whether the game that is stored under id is this one. The stored game is locked.
func (o *owners) isStored(t *tenure, id string, head savepoint.Head) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := t.lifeOf(id)
	return l != nil && l.drafted && !absent(head) && l.status(head) == alive
}

// discard ends a game's life under id for good.
func (o *owners) discard(t *tenure, id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := t.lifeOf(id); l != nil {
		l.end = max(l.end, removed)
	}
	t.set(&life{id: id, end: discarded}, true)
}
