package swarm

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/report"
)

// A keepStore is a small game server on package keep. It holds its tables in memory, changes them
// under a lock, and saves them. It reloads a table only when the documentation requires that.
type keepStore[M any] struct {
	untypedMethods
	Store   *sp.Store[keep.Document]
	tables  *keep.Store[table[M]]
	program keepProgram[M]
	w       *world // concurrent calls may use only its clock and notice
	rooms   map[string]*room[M]
}

// A room holds the table of one ID.
type room[M any] struct {
	mu     sync.Mutex
	table  *table[M] // nil until it is needed
	stale  bool      // the stored game may differ
	stored bool      // the table is known to have been loaded or saved

	former  []*table[M] // that were replaced, deleted or purged
	endings int         // counts the games that ended in one of these ways
	spare   *spare[M]
}

func (p keepProgram[M]) register(w *world, k int) (store, error) {
	s := keepStore[M]{program: p, w: w, rooms: map[string]*room[M]{}}
	for _, id := range ids {
		s.rooms[id] = new(room[M])
	}
	kind := p.kind(w.setup, k)
	if w.on("repaired") {
		kind.Repaired = s.repaired
	}
	tables, err := keep.Register(w.db, kind)
	if err != nil {
		return nil, err
	}
	s.untypedMethods, s.Store, s.tables = tables.Machines(), tables.Machines(), tables
	return s, nil
}

// withTable calls fn with a locked table that is up to date.
func (s keepStore[M]) withTable(id string, fn func(*room[M]) error) (err error) {
	r := s.rooms[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.table == nil {
		var st sp.State[*table[M]]
		st, err = s.tables.Load(ctx, id)
		r.table, r.stale, r.stored = st.Value, err != nil, err == nil
		if err != nil {
			r.table = new(table[M])
		}
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock() // This panics if a Reload has reset the lock.
	if r.stale {
		if err := s.reload(id, r); err != nil {
			return err
		}
	}
	return fn(r)
}

// reload resets a table to the stored game, or to a new game if there is none.
func (s keepStore[M]) reload(id string, r *room[M]) error {
	_, err := s.tables.Reload(ctx, id, r.table)
	r.stored = err == nil
	if errors.Is(err, sp.ErrNotFound) {
		s.program.set(r.table, newGame())
		err = nil
	}
	r.stale = err != nil
	return err
}

// replacing locks a game for a call that changes it in the database only. It returns the function
// that unlocks it.
func (s keepStore[M]) replacing(id string) (unlock func()) {
	r := s.rooms[id]
	r.mu.Lock()
	r.stale = true
	return r.mu.Unlock
}

// purging is like replacing, for a purge. A table cannot be used again after that.
func (s keepStore[M]) purging(id string) (unlock func()) {
	r := s.rooms[id]
	r.mu.Lock()
	if r.stored && !r.stale {
		r.retire(nil)
	} else {
		r.table, r.stored = nil, false
		r.endings++
	}
	return r.mu.Unlock
}

// change makes a step in memory and calls save, which reports whether the step is known to have
// been rejected. Then the table is reloaded, which must preserve its connections and its seats.
func (s keepStore[M]) change(id string, r *room[M], st step, save func() (rejected bool)) error {
	t := r.table
	conn, seats := t.conn, slices.Clone(t.seats)
	g, err := st.state, error(nil)
	if st.what == "move" {
		g, err = s.program.game(t).afterKept(st.move, s.w.now.Load())
		if st.move.Name == "roll" {
			g.Core.Die = 1 + sourceFor(uint64(st.move.N), g.Core.Roll).Int64N(1<<40)
		}
	}
	s.program.set(t, g)
	if err != nil {
		t.effect = unregistered{}
	}
	if !save() {
		return nil
	}
	stayed := map[*seat[M]]seat[M]{}
	for _, p := range seats {
		if slices.Contains(t.seats, p) {
			stayed[p] = *p
		}
	}
	if err := s.reload(id, r); err != nil {
		return err
	}
	if t.conn != conn {
		s.w.notice("Reload replaces the connection of a table", "%s", id)
	}
	for p, was := range stayed {
		if !slices.Contains(t.seats, p) || p.name != was.name || p.table != t || p.conn != was.conn {
			s.w.notice("Reload replaces a seat", "%s of %s", was.name, id)
		}
	}
	return nil
}

// saveStep makes a step and waits for the disk.
func (s keepStore[M]) saveStep(id string, r *room[M], st step, opts ...sp.WriteOption) (head sp.Head, err error) {
	failed := s.change(id, r, st, func() bool {
		head, err = s.tables.Save(ctx, id, r.table, opts...)
		r.stored = err == nil && !head.Repeated
		return !r.stored
	})
	return head, errors.Join(err, failed)
}

// update makes the only step of a callback; see keptStep.
func (s keepStore[M]) update(id string, cb *callback, opts ...sp.WriteOption) (head sp.Head, err error) {
	err = s.withTable(id, func(r *room[M]) (err error) {
		st, seen := cb.steps[0], s.program.game(r.table)
		if p, reverts := st.point(); reverts {
			head, err = s.tables.Revert(ctx, id, r.table, p, cb.options(opts)...)
			if errors.Is(err, sp.ErrNotFound) && head.Repeated { // The game was deleted since.
				err = nil
			}
		} else {
			head, err = s.saveStep(id, r, st, opts...)
		}
		if err == nil && !head.Repeated {
			cb.saw = &seen
		}
		return err
	})
	return head, err
}

func (s keepStore[M]) goUpdate(id string, cb *callback, opts ...sp.WriteOption) (ack *sp.Ack) {
	err := s.withTable(id, func(r *room[M]) error {
		stage := r.table.stage
		return s.change(id, r, cb.steps[0], func() bool {
			r.stale = cb.conditional || r.table.stage != stage // The Ack may yet reject the save.
			if r.stale || r.table.effect == (unregistered{}) {
				s.w.allowUnsaved(id)
			}
			ack = s.tables.Go(ctx, id, r.table, opts...)
			return failed(ack)
		})
	})
	if err != nil {
		return s.Store.GoUpdate(ctx, id, func(*sp.Machine[keep.Document]) error { return err })
	}
	return ack
}

func (s keepStore[M]) RunTimers(running context.Context) error {
	return s.tables.RunTimers(running, func(_ context.Context, id string) error {
		return s.withTable(id, func(r *room[M]) (err error) {
			if due := s.program.game(r.table).timer(0); due != 0 && due <= s.w.now.Load() {
				_, err = s.saveStep(id, r, step{what: "move", move: move{Name: "timeout"}}, sp.OriginTimeout)
			}
			return err
		})
	})
}

// in only reads the game: package keep has no transactions.
func (s keepStore[M]) in(tx *sp.Tx, id string, _ *callback) error {
	_, err := s.Store.In(tx, id)
	return err
}

// preview returns no state, because package keep does not decode the documents of a Machine.
func (s keepStore[M]) preview(id string, _ *callback, p sp.Point) (reversal, error) {
	nothing := func(*sp.Machine[keep.Document]) error { return nil }
	return preview(s.Store, id, nothing, p, func(*keep.Document) game { return game{} })
}

func (s keepStore[M]) Delete(ctx context.Context, id string, opts ...sp.WriteOption) (sp.Head, error) {
	defer s.replacing(id)()
	return s.Store.Delete(ctx, id, opts...)
}

func (s keepStore[M]) Purge(ctx context.Context, id string) error {
	defer s.purging(id)()
	return s.Store.Purge(ctx, id)
}

func (s keepStore[M]) Fork(ctx context.Context, id string, p sp.Point, to string, opts ...sp.WriteOption) (sp.Head, error) {
	defer s.replacing(to)()
	return s.Store.Fork(ctx, id, p, to, opts...)
}

func (s keepStore[M]) Recover(ctx context.Context, id string, o sp.RecoverOptions) (*report.Recover, error) {
	defer s.replacing(id)()
	return s.Store.Recover(ctx, id, o)
}

func (s keepStore[M]) redact(id string, red *redaction) error {
	defer s.replacing(id)()
	first := true
	return s.tables.Redact(ctx, id, func(t *table[M], meta *sp.Meta) error {
		if red.who == "" {
			return context.Canceled
		}
		if meta.Name == "" { // The last of these snapshots is the base.
			red.base = meta.Seq
		} else if first {
			red.base = meta.Seq - 1
		}
		first, red.last = false, meta.Seq
		if meta.Actor == red.who {
			meta.Actor = ""
		}
		for _, p := range t.seats {
			if p.name == red.who {
				p.name, p.mail = anonymous, ""
			}
		}
		return nil
	})
}

func (s keepStore[M]) state(st sp.State[*table[M]], err error) (sp.State[game], error) {
	if err != nil {
		return sp.State[game]{Head: st.Head}, err
	}
	return sp.State[game]{Head: st.Head, Value: s.program.game(st.Value)}, nil
}

func (s keepStore[M]) load(id string) (sp.State[game], error) { return s.state(s.tables.Load(ctx, id)) }

// view reads a game through Active if it is in play.
func (s keepStore[M]) view(id string) (sp.State[game], error) {
	loaded, err := s.load(id) // It waits for the writes of Go, which a list would not show.
	inPlay := err == nil && !s.w.finished(loaded.Value)
	for st, err := range s.tables.Active(ctx) {
		if st.ID == id && inPlay {
			return s.state(st, err)
		} else if st.ID == id {
			return loaded, errors.New("a game that is not in play is active")
		}
	}
	if inPlay {
		err = errors.New("a game in play is not active")
	}
	return loaded, err
}

func (s keepStore[M]) at(id string, p sp.Point) (sp.State[game], error) {
	return s.state(s.tables.At(ctx, id, p))
}

// events yields only the metadata, because package keep does not decode records.
func (s keepStore[M]) events(id string, r sp.EventRange) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		for rec, err := range s.Store.Events(ctx, id, r) {
			if full, ok := rec.Event.(*sp.Replaced[keep.Document]); ok {
				if b, _ := full.State.MarshalMsgpack(); bytes.Contains(b, []byte(originKey)) {
					s.w.notice("Events shows "+originKey, "%+v", rec.Meta)
				}
			}
			if !yield(entry{Meta: rec.Meta}, err) {
				return
			}
		}
	}
}

func (s keepStore[M]) watch(ctx context.Context, id string) iter.Seq2[sp.State[game], error] {
	return func(yield func(sp.State[game], error) bool) {
		for st, err := range s.tables.Watch(ctx, id) {
			if !yield(s.state(st, err)) {
				return
			}
		}
	}
}
