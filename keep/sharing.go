package keep

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"weak"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec/graph"
)

// Each game stores its own copy of a value that several games share. That is harmless for a
// constant. This file refuses a save once such a value changes.

// A sharer is the Owner of a struct's graph.Holder. It keeps neither struct nor Store alive.
type sharer struct {
	store    weak.Pointer[store]
	game     weakGame
	bindings *bindings
	refused  *atomic.Bool // its tracked.collected
}

// checkSharing returns an error if the latest encoding of a game has found a change in a value that
// two games in play hold. doc is that encoding.
func (s *store) checkSharing(game any, t *tracked, doc []byte) error {
	finished := s.typ.finished(doc)
	for _, change := range t.holder.Changes() {
		// The other game has reported the change, and can go on only once this one has ended.
		if finished && refusesAnother(change, t) {
			continue
		}
		games := s.sharers(change)
		if games != nil && !t.collected.Swap(true) { // The server may have dropped one of the structs.
			runtime.GC()
			games = s.sharers(change)
		}
		if games == nil {
			change.Accept()
			continue
		}
		return classified{fmt.Errorf("%s leads to a value that has changed while %s and %s share it, and each would be loaded with its own copy: "+
			"list the field in Kind.Skip and set it in Kind.Attach; or, if the value has moved to another game, first save, finish or delete the game that it has left",
			s.typ.codec.SharedField(game, &t.holder, change), games[0], games[1]), savepoint.ErrBadEvent}
	}
	t.collected.Store(false)
	if finished { // Its players may go on to other games.
		t.holder.Release()
	}
	return nil
}

// refusesAnother reports whether a changed value has a holder other than t whose saves are refused.
func refusesAnother(change graph.Change, t *tracked) bool {
	return slices.ContainsFunc(change.Holders(), func(h *graph.Holder) bool {
		return h != &t.holder && h.Owner.(sharer).refused.Load()
	})
}

// sharers names two games in play in the Store's database that hold a changed value. It returns nil
// if there are no two.
func (s *store) sharers(change graph.Change) (games []string) {
	var first weakGame
	for _, h := range change.Holders() {
		o := h.Owner.(sharer)
		other := o.store.Value()
		if other == nil || other.machines.DB() != s.machines.DB() || o.game.Value() == nil || o.game == first {
			continue
		}
		id := other.idInPlay(o.bindings)
		if name := fmt.Sprintf("%s %.60q", other.typ.Name, id); id != "" && !slices.Contains(games, name) {
			if games, first = append(games, name), o.game; len(games) == 2 {
				slices.Sort(games)
				return games
			}
		}
	}
	return nil
}

// idInPlay returns the ID of a stored game that is neither finished nor deleted, and to which the
// struct with the given bindings belongs. It returns "" if there is none.
func (s *store) idInPlay(of *bindings) (id string) {
	var all bindings
	s.typ.rooms.locked(func() { all = slices.Clone(*of) })
	for _, b := range all {
		now, stored := s.bridge.DurableStamp(context.Background(), s.typ.Name, b.id)
		s.typ.rooms.locked(func() {
			seen := b.seen.latest()
			if !stored { // Its first save is on the way, or it was purged.
				now = seen.stamp
			}
			if how := b.situation(seen, now); (how == current || how == changed) && !s.typ.finished(seen.doc) {
				id = b.id
			}
		})
		if id != "" {
			break
		}
	}
	return id
}

// holdValues notes the values of a game that was loaded to be played, so that it counts as sharing
// them before its first save.
func (s *store) holdValues(game any) { s.typ.codec.Hold(game, &s.track(game).holder) }
