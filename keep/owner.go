package keep

import (
	"runtime"
	"slices"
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
// it is as if the life had never begun.

// A life is guarded by owners.mu.
type life struct {
	id         string
	prev, next *life // of the same ID; see prune
	former     *life // the same game's life before, which goes on if this one fails

	sent    bool           // Send has been called
	drafted bool           // a save has written the game, and is not known to have failed
	ack     *savepoint.Ack // of that save, while its result is unknown
	stored  bool           // the game has been stored or loaded
	failed  bool           // it was pending, and its save has failed
	doomed  bool           // Store.Delete has been called, but may have failed

	end    ending
	began  opening
	played opening // the latest that a game is from which has been sent or saved in this life
	stale  opening // that the last game to be written is from, if that was an old one then; or 0
}

// An ending says why a life is over. If there are several reasons, the greatest counts.
type ending uint8

const (
	alive     ending = iota
	removed          // by Delete or Purge of the underlying store
	contested        // a later life is pending
	replaced
	discarded // by Store.Delete
	outdated  // This applies to one game, while its life goes on; see reopen.go.
)

// settle takes the result of l.ack into account, and returns l.
func (l *life) settle() *life {
	if l.ack != nil {
		select {
		case <-l.ack.Done():
			l.finish(l.ack.Err() == nil)
		default:
		}
	}
	return l
}

func (l *life) finish(stored bool) {
	l.ack, l.stored = nil, l.stored || stored
	l.drafted, l.failed = l.stored, !l.stored && !l.sent
}

// certain reports whether l has taken effect.
func (l *life) certain() bool { return l.settle().stored || l.sent }

// prune ends and unlinks the lives before the latest one that has taken effect, so that a game in
// memory does not keep all lives of its ID from being collected.
func (l *life) prune() {
	for l != nil && !l.certain() {
		l = l.prev
	}
	for l != nil {
		p := l.prev
		if l.prev, l.former = nil, nil; p != nil {
			p.end, p.next = max(p.end, replaced), nil
		}
		l = p
	}
}

// status returns whether l lasts. head is the stored game's head, which includes queued writes.
// What follows from it is not recorded, because those writes may fail.
func (l *life) status(head savepoint.Head) ending {
	status := l.end
	for n := l.next; n != nil && status < replaced; n = n.next {
		if n.certain() {
			status = replaced
		} else if !n.failed {
			status = contested
		}
	}
	switch {
	case status == contested:
	case l.doomed && (status != alive || absent(head)):
		return discarded
	case status == removed && !absent(head): // by a fork, for example
		return replaced
	case status == alive && l.stored && absent(head):
		return removed
	}
	return status
}

func absent(head savepoint.Head) bool { return head.Seq == 0 || head.Deleted }

// A tenure holds the lives of one game in memory: one for each ID that it has been used with, the
// most recently used first. It is guarded by owners.mu.
type tenure struct {
	lives []*life
	from  opening // in which the game was loaded, or first seen
}

// maxLives limits the memory of a struct that is reused for one game after another. Under an ID
// that its tenure has forgotten, it counts as a new game.
const maxLives = 64

func (t *tenure) index(id string) int {
	return slices.IndexFunc(t.lives, func(l *life) bool { return l.id == id })
}

// lifeOf returns the game's latest life under id that has not failed, or nil.
func (t *tenure) lifeOf(id string) (l *life) {
	if i := t.index(id); i >= 0 {
		l = t.lives[i]
	}
	for l != nil && l.settle().failed {
		l = l.former
	}
	return l
}

// set makes l the game's life under its ID.
func (t *tenure) set(l *life) {
	i := t.index(l.id)
	if i < 0 {
		if len(t.lives) < maxLives {
			t.lives = append(t.lives, nil)
		}
		i = len(t.lives) - 1
	}
	copy(t.lives[1:], t.lives[:i])
	t.lives[0] = l
}

// owners holds the lives of a kind. All Stores of that kind in a database share it.
type owners struct {
	tenures sync.Map // *tenure by weak.Pointer[T]

	mu sync.Mutex
	// byID holds the latest life of each ID. An entry is removed when no game in memory refers to
	// that life anymore.
	byID     map[string]weak.Pointer[life]
	deleting map[string]bool // the IDs that owners.delete is at

	opening opening // the latest
	db      weak.Pointer[savepoint.DB]
}

func newOwners() *owners {
	return &owners{byID: map[string]weak.Pointer[life]{}, deleting: map[string]bool{}}
}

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
	l.began = o.opening
	if l.prev = o.current(l.id); l.prev != nil {
		l.prev.next = l
		l.prune()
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

// writer returns the life whose game has been written under id, or nil if that is not known.
func (o *owners) writer(id string) *life {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := o.current(id); l != nil && l.drafted && l.end == alive {
		return l
	}
	return nil
}

// loaded records that a game is a copy of the one that is stored under id.
func (o *owners) loaded(t *tenure, id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := o.current(id)
	t.from = o.opening
	switch {
	case l == nil || l.end != alive:
		// The new life is not linked to the ended one, which it must not replace: the load may have
		// read that very game just before it was purged.
		delete(o.byID, id)
		l = o.begin(&life{id: id, stored: true, drafted: true})
	case l.drafted:
	case l == t.lifeOf(id): // A new game has been reloaded, and so continues the stored one.
		l.finish(true)
	case l.began < o.opening: // The file was closed before the new game was saved, so either may go on.
	default: // A new game has taken the ID, but the stored one is still its predecessor.
		l = &life{id: id, end: replaced}
	}
	t.set(l)
}

// sending is called by Send, on a Store of the given opening.
func (o *owners) sending(t *tenure, id string, at opening) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if at < o.opening { // That Store is closed.
		return
	}
	l := t.lifeOf(id)
	if l == nil {
		l = o.begin(&life{id: id, sent: true})
	}
	l.sent, l.played = true, max(l.played, t.from)
	t.set(l)
}

// A claim is the answer to a save that wants to write a game.
type claim struct {
	life    *life  // nil if the game may not be stored under the ID
	refused ending // the reason for that
	first   bool   // the stored game, if there is one, is a different game
	sent    bool   // see life.sent
}

// writing is called with the stored game locked, before a save writes to it. If the game's life
// does not last, and renews returns true for the reason, a new life begins. An outdated game is
// then written in the life that it shares.
func (o *owners) writing(t *tenure, id string, head savepoint.Head, renews func(ending) bool) claim {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := t.lifeOf(id)
	if l == nil {
		l = o.begin(&life{id: id})
	} else if t.from < l.played && !renews(outdated) {
		return claim{refused: outdated}
	} else if why := l.status(head); why != alive {
		lost := why == removed && l.end == alive && head.Seq == 0 && t.from < o.opening // It is another file now.
		if !lost && !renews(why) {
			return claim{refused: why}
		}
		l = o.begin(&life{id: id, former: l})
	}
	takesOver := l.stale != 0 && l.stale < t.from // The old game may have moved on since the load.
	c := claim{life: l, first: !l.drafted && t.from <= l.began || takesOver, sent: l.sent}
	l.drafted, l.played, l.stale = true, max(l.played, t.from), 0
	if t.from < o.opening {
		l.stale = t.from
	}
	t.set(l)
	return c
}

// wrote records the result of a save for which writing has returned l: either its Ack, or whether
// it has stored the game.
func (o *owners) wrote(l *life, ack *savepoint.Ack, stored bool) {
	if l == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case l.settle().stored:
	case l.ack != nil && !stored: // An earlier save decides: if it fails, so do those behind it.
	case ack != nil:
		l.ack, l.drafted, l.failed = ack, true, false
	default:
		l.finish(stored)
	}
}

// removing is called with the stored game locked, when it is about to be deleted or purged, even if
// it does not exist. A game that has been stored notices that from its head. This ends the life of
// one whose first save is still under way.
func (o *owners) removing(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := o.current(id); l != nil && !l.stored && !o.deleting[id] {
		l.end = max(l.end, removed)
	}
}

// purged is called with the stored game still locked, when it has been purged. Its life ends for
// good, because whatever is stored under the ID later is a different game.
func (o *owners) purged(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for l := o.current(id); l != nil; l = l.prev {
		if l.stored {
			l.end = max(l.end, removed)
		}
	}
}

// delete deletes the game that is stored in m. Unlike the underlying store's Delete, it does not
// affect a new game that is about to be stored.
func (o *owners) delete(m *savepoint.Machine[Document]) error {
	o.mu.Lock()
	o.deleting[m.ID()] = true
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.deleting, m.ID())
	}()
	return m.Delete()
}

// doom is called by Store.Delete with the stored game locked. It returns alive if the game owns the
// ID and there is something to delete. Once the game is gone, no save stores it again.
func (o *owners) doom(t *tenure, id string, head savepoint.Head) ending {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := t.lifeOf(id)
	if l == nil { // Its first save may be waiting for this machine.
		l = &life{id: id, end: discarded}
		t.set(l)
	}
	if t.from < l.played {
		return outdated
	}
	l.doomed = true
	return l.status(head)
}

// discard ends a game's life under id for good.
func (o *owners) discard(t *tenure, id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l := t.lifeOf(id); l != nil {
		l.end = discarded
	}
	t.set(&life{id: id, end: discarded})
}
