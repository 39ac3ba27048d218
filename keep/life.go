package keep

import (
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/liap-tui/savepoint"
)

// A life represents one stored game, from its creation until a new game takes its ID. It lets Send
// distinguish a deleted game from a later game with the same ID.
type life struct {
	id    string
	ended atomic.Bool
}

// lives maps each ID to the life of the latest game that was stored under it. An entry is removed
// when no game in memory refers to that life anymore.
type lives struct {
	mu   sync.Mutex
	byID map[string]weak.Pointer[life]
}

// of returns the current life of an ID. created means that a new game is being stored under the ID;
// the previous life then ends, and a new one is returned.
func (ls *lives) of(id string, created bool) *life {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.byID[id].Value(); l != nil {
		if !created {
			return l
		}
		l.ended.Store(true)
	}
	l := &life{id: id}
	w := weak.Make(l)
	ls.byID[id] = w
	runtime.AddCleanup(l, func(w weak.Pointer[life]) {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if ls.byID[id] == w {
			delete(ls.byID, id)
		}
	}, w)
	return l
}

// A link records which stored game (which life of an ID) a game in memory was loaded from or saved
// to.
type link struct {
	life *life
	ack  *savepoint.Ack // of the save, unless that is known to have succeeded
}

// result reports whether the save that made the link has finished, and whether it has succeeded.
func (k *link) result() (done, ok bool) {
	if k.ack == nil {
		return true, true
	}
	select {
	case <-k.ack.Done():
		return true, k.ack.Err() == nil && !k.ack.Head().Repeated
	default:
		return false, false
	}
}

// join records that the game in memory was loaded from or saved to the stored game l. ack belongs
// to the save, and is nil for a load or a finished save. l is nil if a save ended before it got to
// write; join then does nothing.
func (t *tracked) join(l *life, ack *savepoint.Ack) {
	if l == nil {
		return
	}
	if k := t.link.Load(); k != nil && k.life == l {
		// If an earlier save fails, so do those that are queued behind it.
		if done, ok := k.result(); ok || !done && ack != nil {
			return
		}
	}
	t.link.Store(&link{l, ack})
}

// deleted reports whether the game was stored under id, and has been deleted since.
func (t *tracked) deleted(id string, head savepoint.Head) bool {
	k := t.link.Load()
	if k == nil || k.life.id != id || !absent(head) && !k.life.ended.Load() {
		return false
	}
	_, ok := k.result()
	return ok
}

func absent(head savepoint.Head) bool { return head.Seq == 0 || head.Deleted }
