package swarm

import (
	"errors"

	sp "github.com/liap-tui/savepoint"
)

// An owner is the store of a kind that belongs to package keep. Its server holds on to the tables
// that have lost their ID.
type owner interface {
	succeed(id string) error
	discard(id string) error
	sendLate(id string)
}

// opSucceed lets a new table take the ID of a game, with a move that Save or Send stores.
func (w *world) opSucceed(n name) {
	n.Kind = w.KeepKind
	st := step{what: "move", move: w.randomMove()}
	wr := w.newUpdate(n, []step{st}, true)
	if w.Model[n].missing() != nil || w.predict(wr).draft == nil {
		return
	}
	if w.sometimes("send", 2) {
		w.sendInstead(wr, st)
	}
	w.log("a new table takes %v", n)
	w.must("load the table", w.stores[n.Kind].(owner).succeed(n.ID))
	w.write(wr)
	w.opLate(n)
	w.use("owners")
}

// opDiscard deletes a game with keep.Store.Delete.
func (w *world) opDiscard(n name) {
	n.Kind = w.KeepKind
	if d := w.predict(w.newDelete(n)).draft; d != nil {
		w.change("Delete the table", n, d.machine, nil, func() error { return w.stores[n.Kind].(owner).discard(n.ID) })
		w.opLate(n)
	}
}

// opLate sends a message from each table that has lost an ID. That must store nothing, whatever has
// happened to the game since.
func (w *world) opLate(n name) {
	n.Kind = w.KeepKind
	w.log("late messages of %v", n)
	w.stores[n.Kind].(owner).sendLate(n.ID)
	w.checkLatest(n)
}

// succeed replaces the table of a room with a new one in the same state.
func (s keepStore[M]) succeed(id string) error {
	return s.withTable(id, func(r *room[M]) error {
		next := new(table[M])
		s.program.set(next, s.program.game(r.table))
		r.table, r.former = next, append(r.former, r.table)
		return nil
	})
}

func (s keepStore[M]) discard(id string) error {
	return s.withTable(id, func(r *room[M]) error {
		err := s.tables.Delete(ctx, id, r.table)
		r.table, r.former = nil, append(r.former, r.table)
		return err
	})
}

func (s keepStore[M]) sendLate(id string) {
	r := s.rooms[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.former {
		sent := make(chan struct{})
		t.mu.Lock()
		s.program.set(t, game{Core: core{Stage: stageOver, Players: []string{"(late)"}}})
		s.tables.Send(id, t, &t.mu, func() { close(sent) })
		t.mu.Unlock()
		<-sent
		t.mu.Lock()
		if _, err := s.tables.Save(ctx, id, t); !errors.Is(err, sp.ErrConflict) && !errors.Is(err, sp.ErrDeleted) {
			s.w.notice("Save accepts a table that has lost its ID", "%s: %v", id, err)
		}
		t.mu.Unlock()
	}
}
