package keep

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/service/unsaved"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A registry remembers what each struct of a kind has last loaded or saved. All Stores of the kind
// share it, also after the database is opened again; see reopen.go.
type registry struct {
	structs sync.Map // *bindings by structKey
	unsaved unsaved.List

	mu       sync.Mutex // guards the fields below, and all slots, bindings and outcomes
	slots    map[string]weak.Pointer[slot]
	bindings uint64  // how many have been created
	opening  opening // the latest
	db       weak.Pointer[savepoint.DB]
}

func newRegistry() *registry {
	return &registry{slots: map[string]weak.Pointer[slot]{}}
}

// A binding is what one struct knows about one ID.
type binding struct {
	*slot
	serial  uint64
	opening opening // in which the struct was loaded or first used
	seen    optimistic[version]

	// ticket is the number that a new struct's game will have, if Send was called before its first
	// save. New structs thus take an ID in the order of the calls, not of the background saves.
	ticket uint64

	deleting bool           // Store.Delete has been called for this struct
	deleted  bool           // Store.Delete has succeeded for this struct
	lastMove *lastMove      // see delete.go
	lateMove *lastMove      // likewise
	loaded   bool           // the struct was loaded from this ID
	origins  record.Origins // in the head at that time
	skips    skips          // see unsaved.go

	status atomic.Pointer[unsaved.Game] // nil until Send or Go needs it; not guarded by registry.mu
}

// A version is a stored state of a game. Its stamp is zero for a struct that has seen none.
type version struct {
	stamp  exchange.Stamp
	doc    []byte // with the struct's IDs; immutable, and usually shared with the cache; nil if unknown
	game   generation
	purges uint64
	read   uint64 // tracked.reads at the latest save or reload that had this result; any later save has failed
}

// A generation orders the games that this process has stored under one ID. It is not needed to
// detect a change, but tells a takeover or Store.Delete from a repair.
type generation struct{ ticket, deletes uint64 }

func (g generation) before(h generation) bool {
	return g.ticket < h.ticket || (g.ticket == h.ticket && g.deletes < h.deletes)
}

// A slot is what the structs of one ID share. It exists as long as one of them does.
type slot struct {
	id      string
	game    optimistic[generation] // of the stored game
	tickets uint64                 // the latest that was issued
	removed uint64                 // the value of tickets when the underlying store last deleted the ID
	purges  uint64

	interrupted interruption // the latest

	loadedIn, savedIn opening

	// room is the serial of the binding that is presumably in play, or 0. A write by anything else
	// is a reason to call Kind.Repaired.
	room    uint64
	repairs int // calls of Kind.Repaired that are running or due; at most 2
}

// slot returns the slot of an ID, which it creates if necessary. r.mu is held.
func (r *registry) slot(id string) *slot {
	if s := r.slots[id].Value(); s != nil {
		return s
	}
	id = strings.Clone(id)
	s := &slot{id: id}
	w := weak.Make(s)
	r.slots[id] = w
	runtime.AddCleanup(s, func(w weak.Pointer[slot]) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.slots[id] == w {
			delete(r.slots, id)
		}
	}, w)
	return s
}

// newBinding returns a binding that has seen nothing. r.mu is held.
func (r *registry) newBinding(id string, at opening) *binding {
	r.bindings++
	return &binding{slot: r.slot(id), serial: r.bindings, opening: at}
}

// bindings holds the bindings of one struct, the most recently used first.
type bindings []*binding

// maxBindings limits the memory of a struct that is reused for one game after another. Under an ID
// that it has forgotten, it counts as a new struct.
const maxBindings = 64

func (all bindings) find(id string) int {
	return slices.IndexFunc(all, func(b *binding) bool { return b.id == id })
}

// set makes b the struct's binding for its ID.
func (all *bindings) set(b *binding) {
	i := all.find(b.id)
	if i < 0 {
		if len(*all) < maxBindings {
			*all = append(*all, nil)
		}
		i = len(*all) - 1
	} else if old := (*all)[i]; old != b {
		old.skips = skips{reloaded: true}
		old.status.Load().Saved()
	}
	copy((*all)[1:], (*all)[:i])
	(*all)[0] = b
}

// bind returns a struct's binding for an ID, which it creates if necessary. r.mu is held.
func (r *registry) bind(all *bindings, id string, at opening) (b *binding) {
	if i := all.find(id); i >= 0 {
		b = (*all)[i]
	} else {
		b = r.newBinding(id, at)
	}
	all.set(b)
	return b
}

// read returns a binding for a struct that will be decoded from a stored state. If play is set,
// the state is the latest one, and the application may continue the game from it.
func (r *registry) read(id string, at opening, stamp exchange.Stamp, doc []byte, play bool) *binding {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.newBinding(id, at)
	b.seen.durable = version{stamp: stamp, doc: doc, game: b.game.latest(), purges: b.purges}
	b.loaded, b.origins = true, stamp.Origins
	if play {
		if b.room == 0 || (b.loadedIn < at && b.savedIn < at) {
			b.room = b.serial
		}
		b.loadedIn = max(b.loadedIn, at)
	}
	return b
}

// sending is called by Send, on a Store of the given opening.
func (r *registry) sending(all *bindings, id string, at opening) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at < r.opening { // That Store is closed.
		return
	}
	b := r.bind(all, id, at)
	if b.lateMove != nil {
		b.lateMove.due = true
	}
	if seen := b.seen.latest(); b.ticket == 0 && b.seen.durable.stamp.Seq == 0 {
		b.ticket = seen.game.ticket
		if b.ticket == 0 {
			b.tickets++
			b.ticket = b.tickets
		}
	}
}

// finish records the result of a write: its Ack if it has one, and otherwise err. o may be nil.
func (r *registry) finish(o *outcome, ack *savepoint.Ack, err error) {
	if o == nil {
		return
	}
	r.locked(func() {
		o.ack = ack
		if ack == nil {
			o.result = resultOf(err)
		}
	})
}

func (r *registry) locked(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

// withSlot calls fn with r.mu held, if a struct of the ID is in memory.
func (r *registry) withSlot(id string, fn func(*slot)) {
	r.locked(func() {
		if s := r.slots[id].Value(); s != nil {
			fn(s)
		}
	})
}

// removing implements exchange.Patched.Removing. A struct that has been stored notices a removal from
// the stamp. This is for one whose first save is still due.
func (r *rooms) removing(id string) {
	r.withSlot(id, func(s *slot) { s.removed = s.tickets })
}
