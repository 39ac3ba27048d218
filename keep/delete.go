package keep

import (
	"bytes"
	"context"
	"errors"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// Delete deletes a game, as [savepoint.Store.Delete] does, and keeps it from being stored again:
// Send then only runs its callback, and Save fails with savepoint.ErrDeleted. The same holds for
// the copies that were loaded before. You need not hold the game's lock.
//
// If messages are waiting for a save, that save still adds their move to the history, followed by
// another deletion.
//
// game is the struct that was loaded, saved or passed to Send under id. If the stored game is
// another one, Delete removes nothing and returns nil. If it has changes that the struct has not
// seen, the error matches [ErrStale]. To delete whichever game has an ID, call Delete on
// [Store.Machines].
func (s *Store[T]) Delete(ctx context.Context, id string, game *T, opts ...savepoint.WriteOption) error {
	if game == nil {
		return s.errorf("delete", id, errNilGame)
	}
	t, r := s.track(game), s.typ.rooms
	var v visit
	var o *outcome
	var ended generation
	_, err := s.machines.Update(ctx, id, func(m *savepoint.Machine[Document]) (err error) {
		r.finish(o, nil, errEvaluatedAgain)
		o = nil
		if v, err = s.visit(m, t); err != nil {
			return err
		}
		b := v.binding
		r.locked(func() { b.deleting = true })
		if v.situation == unsaved && !v.sent { // Its first save may be waiting for this machine.
			r.locked(func() { b.deleted = true })
			return nil
		}
		if v.situation != current && v.situation != unsaved && v.situation != removed {
			return nil
		}
		if err := r.delete(m, &v); err != nil {
			return err
		}
		o = new(outcome)
		waiting, stamp := t.outbox.waitsFor(id), v.Stamp()
		r.locked(func() {
			ended = b.game.latest()
			ended = generation{max(ended.ticket, b.ticket), ended.deletes + 1}
			b.game.add(ended, o)
			if b.lastMove = nil; waiting {
				b.lastMove = &lastMove{deletion: stamp, ticket: ended.ticket, purges: b.purges}
			}
		})
		return nil
	}, opts...)
	r.finish(o, s.unfinished(err), err)
	switch b := v.binding; {
	case err != nil || b == nil || v.situation == outdated:
	case v.situation == changed:
		err = s.errorf("delete", id, refusals[changed])
	default:
		r.locked(func() {
			b.deleted = true
			if o != nil && b.game.latest() == ended {
				b.room = 0
			}
		})
	}
	return err
}

// errEvaluatedAgain is the outcome of an Update's callback that runs again, because another process
// wrote first.
var errEvaluatedAgain = errors.New("the write was evaluated again")

// delete deletes the game that is stored in m, if there is one. Unlike the underlying store's
// Delete, it does not affect a new struct whose first save is due.
func (r *registry) delete(m *savepoint.Machine[Document], v *visit) error {
	if !v.Stamp().Exists() {
		return nil
	}
	var removed uint64
	r.locked(func() { removed = v.binding.removed })
	defer r.locked(func() { v.binding.removed = removed })
	return m.Delete()
}

// A lastMove is a move that was waiting for its save when Delete was called. Delete cannot read the
// game, because it does not know whether its caller holds the lock.
type lastMove struct {
	deletion       bridge.Stamp
	ticket, purges uint64
	save           *outcome // of the latest attempt to store it, or nil
}

// storeLastMove adds the struct's lastMove to the history, if it has one that is not stored yet. It
// then restores what it found: the deletion, or the game that has taken the ID since.
func (v *saving[T]) storeLastMove(m *savepoint.Machine[Document]) (err error) {
	s, r, b, doc := v.store, v.store.typ.rooms, v.binding, *v.buf
	var move *lastMove
	var allowed bool
	r.locked(func() {
		switch last := b.lastMove; {
		case last == nil:
		case last.purges != b.purges, last.save == nil && bytes.Equal(doc, v.seen.doc), last.save != nil && last.save.get() == stored:
			b.lastMove = nil
		case last.save == nil || last.save.get() != unknown:
			move, allowed = last, last.ticket < b.game.latest().ticket
		}
	})
	if move != nil && !allowed { // It must not undo a redaction or a recovery.
		if allowed, err = v.OnlyMaintainedSince(move.deletion); errors.Is(err, savepoint.ErrCompacted) {
			return nil
		}
	}
	if !allowed || err != nil {
		return err
	}
	if !v.Stamp().Exists() {
		if err = s.write(m, doc); err == nil {
			err = r.delete(m, &v.visit)
		}
	} else {
		successor, life := m.State().current(), v.Stamp().Life
		if err = v.takeOver(m, doc); err == nil {
			err = v.takeOver(m, successor)
		}
		r.locked(func() { b.interrupted = [2]uint64{life, v.Stamp().Life} })
	}
	if err != nil {
		return err
	}
	v.outcome, v.seen.doc = new(outcome), bytes.Clone(doc)
	r.locked(func() {
		move.save = v.outcome
		b.seen.add(v.seen, v.outcome)
	})
	return nil
}
