package swarm

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// An owner is the store of a kind that belongs to package keep. Its server holds on to the tables
// that have lost their ID.
type owner interface {
	succeed(id string) error
	intrude(id string) error
	loadOrCreate(id string, g game) (sp.Head, error)
	discard(id string) error
	discardDuring(id string, move game, successor, late bool) error
	sendLate(id string)
}

// warnUnsaved is a part of the warning about a skipped save.
const warnUnsaved = "a game is no longer saved"

// takeWarnings returns how many warnings with a text were logged, and keeps them from failing the
// run. At any other time, they still do.
func (w *world) takeWarnings(text string) int {
	w.awaitLog()
	return w.takeNoticed(text)
}

func (w *world) takeNoticed(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.noticed)
	w.noticed = slices.DeleteFunc(w.noticed, func(f failure) bool { return strings.Contains(f.Kind, text) })
	return before - len(w.noticed)
}

// expectUnsaved checks whether the log and the health have reported a save that Send has skipped.
func (w *world) expectUnsaved(id string, want bool) {
	if logged := w.takeWarnings(warnUnsaved) > 0; !w.mayBeUnsaved(id) {
		w.same("Send logs a skipped save", id, want, logged)
	}
	if want && !slices.ContainsFunc(w.db.Health().Reasons, isUnsaved) {
		w.fail("Health does not show a skipped save", "%s", id)
	}
}

// allowUnsaved is called before a Go that may fail. Whether that is reported depends on how soon
// the next save or Reload follows.
func (w *world) allowUnsaved(id string) { w.failedGo.Store(id, true) }

// mayBeUnsaved reports whether allowUnsaved was called for a game, or for any game if id is "".
func (w *world) mayBeUnsaved(id string) (may bool) {
	for failed := range w.failedGo.Range {
		may = may || id == "" || failed == id
	}
	return may
}

// toleratesUnsaved reports whether a log record is a report that allowUnsaved has allowed.
func (w *world) toleratesUnsaved(r slog.Record) (tolerated bool) {
	r.Attrs(func(a slog.Attr) bool {
		tolerated = tolerated || (a.Key == "id" && strings.Contains(r.Message, warnUnsaved) && w.mayBeUnsaved(a.Value.String()))
		return true
	})
	return tolerated
}

func isUnsaved(r report.HealthReason) bool { return r.What == "unsaved_game" }

// opSucceed lets a new table take the ID of a finished game, with a move that Save or Send stores.
// A game in play must refuse it.
func (w *world) opSucceed(n name) {
	n.Kind = w.KeepKind
	st := w.changing(n, step{what: "move", move: w.randomMove()})
	wr := w.newUpdate(n, []step{st}, true)
	if w.Model[n].missing() != nil || w.predict(wr).draft == nil {
		return
	}
	if !w.finished(w.predict(wr).saw) {
		w.log("a new table tries to take %v", n)
		w.expect("Save of a new table", sp.ErrConflict, w.stores[n.Kind].(owner).intrude(n.ID))
		w.checkLatest(n)
		w.use("owners")
		return
	}
	wr.plan = func(d *draft) error {
		g, err := d.current().afterKept(st.move, w.Clock)
		d.takeOver(g)
		return err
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

// opLoadOrCreate must create a game that is missing, and leave any other as it is.
func (w *world) opLoadOrCreate(n name) {
	n.Kind = w.KeepKind
	g := w.randomState()
	w.write(&write{
		what: fmt.Sprint("LoadOrCreate ", g), game: n,
		plan: func(d *draft) error {
			if d.missing() == nil {
				return nil
			}
			return d.keep(g)
		},
		call: func(...sp.WriteOption) (sp.Head, error) { return w.stores[n.Kind].(owner).loadOrCreate(n.ID, g) },
	})
}

// opDiscard deletes a game with keep.Store.Delete. A move that still waits for its save must reach
// the history, and change neither the deletion nor a game that has taken the ID since. So must the
// move of the first Send after Delete, if the ID is still free, unless the game was and is finished.
func (w *world) opDiscard(n name) {
	n.Kind = w.KeepKind
	s, p := w.stores[n.Kind].(owner), w.predict(w.newDelete(n))
	if p.draft == nil {
		return
	}
	what, m, call := "Delete the table", p.draft.machine, func() error { return s.discard(n.ID) }
	then := func(plan func(*draft)) {
		w.intend(n, m)
		d := w.draftOn(n, m)
		plan(d)
		m = d.finish("")
	}
	if g, successor := w.randomState(), w.chance(3); w.sometimes("send", 2) && !g.equal(p.saw) {
		late := !successor && w.chance(2)
		what = fmt.Sprintf("Delete the table during a move, successor %t, late %t,", successor, late)
		call = func() error { return s.discardDuring(n.ID, g, successor, late) }
		if successor {
			then(func(d *draft) { d.addSaved(newGame()) })
			then(func(d *draft) {
				d.takeOver(g)
				d.takeOver(newGame())
			})
		} else if leaves := late && w.finished(p.saw) && w.finished(g); !leaves {
			then(func(d *draft) {
				d.addSaved(g)
				w.must("the model", d.delete())
			})
		}
	}
	w.change(what, n, m, nil, call)
	w.opLate(n)
}

// opLate sends a message from each table that has lost an ID. That must store nothing, whatever has
// happened to the game since.
func (w *world) opLate(n name) {
	n.Kind = w.KeepKind
	w.failIfNoticed()
	w.awaitBackground() // The latest change may have made a timer due.
	w.log("late messages of %v", n)
	w.stores[n.Kind].(owner).sendLate(n.ID)
	w.checkLatest(n)
}

// retire ends the game of a room's table, and replaces that with next, which may be nil.
func (r *room[M]) retire(next *table[M]) {
	r.former = append(r.former, r.table)
	r.table, r.stored = next, false
	r.endings++
}

func (p keepProgram[M]) newTable(g game) *table[M] {
	t := new(table[M])
	p.set(t, g)
	return t
}

// succeed replaces the table of a room with a new one in the same state.
func (s keepStore[M]) succeed(id string) error {
	return s.withTable(id, func(r *room[M]) error {
		r.retire(s.program.newTable(s.program.game(r.table)))
		return nil
	})
}

// intrude saves a new table under an ID, and leaves the room as it is.
func (s keepStore[M]) intrude(id string) error {
	_, err := s.tables.Save(ctx, id, s.program.newTable(newGame()))
	return err
}

// loadOrCreate makes two concurrent calls, which must agree, and plays on with one of the results.
func (s keepStore[M]) loadOrCreate(id string, g game) (sp.Head, error) {
	r := s.rooms[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	var (
		states  [2]sp.State[*table[M]]
		errs    [2]error
		created [2]bool
		calls   sync.WaitGroup
	)
	for i := range states {
		calls.Go(func() {
			states[i], errs[i] = s.tables.LoadOrCreate(ctx, id, func() *table[M] {
				created[i] = true
				return s.program.newTable(g)
			})
		})
	}
	calls.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return sp.Head{}, err
	}
	a, b := states[0], states[1]
	if a.Seq != b.Seq || !s.program.game(a.Value).equal(s.program.game(b.Value)) {
		s.w.notice("two calls of LoadOrCreate disagree", "%s at %d and %d", id, a.Seq, b.Seq)
	}
	if created[0] || created[1] {
		r.endings++
	}
	r.table, r.stale, r.stored = a.Value, false, true
	return a.Head, nil
}

func (s keepStore[M]) discard(id string) error {
	return s.withTable(id, func(r *room[M]) error {
		defer r.retire(nil)
		err := s.tables.Delete(ctx, id, r.table)
		r.table.mu.Unlock()
		defer r.table.mu.Lock()
		if err == nil {
			s.sendAndWait(id, r.table) // The first Send has no change, and sendLate's comes too late.
		}
		return err
	})
}

// discardDuring deletes a table while it holds the lock for which the save of a move is waiting.
// If late is set, the move's Send follows the deletion.
func (s keepStore[M]) discardDuring(id string, move game, successor, late bool) error {
	return s.withTable(id, func(r *room[M]) error {
		t, sent := r.table, make(chan struct{})
		s.program.set(t, move)
		if !late {
			s.tables.Send(id, t, &t.mu, nil)
		}
		err := s.tables.Delete(ctx, id, t)
		s.tables.Send(id, t, &t.mu, func() { close(sent) })
		if r.retire(nil); successor && err == nil {
			r.table = s.program.newTable(newGame())
			_, err = s.tables.Save(ctx, id, r.table)
		}
		t.mu.Unlock()
		<-sent
		t.mu.Lock()
		return err
	})
}

// sendAndWait sends a message from a table that is not locked.
func (s keepStore[M]) sendAndWait(id string, t *table[M]) {
	sent := make(chan struct{})
	s.tables.Send(id, t, &t.mu, func() { close(sent) })
	<-sent
}

// sendLate finishes the game of each former table. Send must report that loss once, unless the game
// was already over.
func (s keepStore[M]) sendLate(id string) {
	r := s.rooms[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.former {
		t.mu.Lock()
		loses := !s.w.finished(s.program.game(t))
		s.program.set(t, game{Core: core{Stage: stageOver, Players: []string{"(late)"}}})
		t.mu.Unlock()
		s.sendAndWait(id, t)
		s.w.expectUnsaved(id, loses)
		s.w.playsUnsaved = s.w.playsUnsaved || loses
		t.mu.Lock()
		if _, err := s.tables.Save(ctx, id, t); !isAny(err, sp.ErrConflict, sp.ErrDeleted) {
			s.w.notice("Save accepts a table that has lost its ID", "%s: %v", id, err)
		}
		t.mu.Unlock()
	}
}
