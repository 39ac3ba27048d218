package swarm

import (
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// A sender is the store of a kind that belongs to package keep.
type sender interface {
	send(id string, st step, messages int) (sp.Head, error)
}

// opSend makes a move that only keep.Store.Send saves. The move counts as durable once a message
// has arrived, so a kill must not lose it from then on.
func (w *world) opSend(n name) {
	n.Kind = w.KeepKind
	st := w.changing(n, step{what: "move", move: w.randomMove()})
	wr := w.newUpdate(n, []step{st}, true)
	// Send reports no errors, and does not revive a game that was deleted.
	m := w.Model[n]
	if w.predict(wr).err == nil && (m.missing() == nil || m == nil) {
		w.sendInstead(wr, st)
	}
	w.write(wr)
}

// sendInstead makes a write of one step use Send.
func (w *world) sendInstead(wr *write, st step) {
	messages := 1 + w.rng.IntN(4)
	wr.what = fmt.Sprint("Send ", st)
	wr.call = func(...sp.WriteOption) (sp.Head, error) {
		w.use("send")
		return w.stores[wr.game.Kind].(sender).send(wr.game.ID, st, messages)
	}
}

// send makes a step with one message before it and the others after it. It returns the head that
// was durable when the first message arrived.
func (s keepStore[M]) send(id string, st step, messages int) (head sp.Head, err error) {
	failed := s.withTable(id, func(r *room[M]) error {
		t, done := r.table, make(chan struct{})
		var arrived []int
		send := func(i int) {
			s.tables.Send(id, t, &t.mu, func() {
				if t.mu.TryLock() {
					t.mu.Unlock()
					s.w.notice("Send calls a function without the lock", "%s", id)
				}
				if len(arrived) == 0 {
					head, err = s.durableHead(id)
				}
				if arrived = append(arrived, i); len(arrived) == messages {
					close(done)
				}
			})
		}
		send(0)
		return s.change(id, r, st, func() bool {
			for i := 1; i < messages; i++ {
				send(i)
			}
			t.mu.Unlock()
			<-done
			t.mu.Lock()
			if !slices.IsSorted(arrived) {
				s.w.notice("Send changes the order of messages", "%s: %v", id, arrived)
			}
			return false
		})
	})
	return head, errors.Join(err, failed)
}

// durableHead returns the head of a game from a list. Unlike Load, that does not wait for writes.
func (s keepStore[M]) durableHead(id string) (sp.Head, error) {
	for head, err := range s.List(ctx, sp.ListOptions{}) {
		if err != nil || head.ID == id {
			return head, err
		}
	}
	return sp.Head{}, errors.New("a message arrives before its game is stored")
}
