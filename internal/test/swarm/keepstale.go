package swarm

import (
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/service/unsaved"
	"github.com/liap-tui/savepoint/keep"
)

// With the feature "copies", a second struct is loaded for a game, and is used after other
// operations. The model knows whether it has missed a change. With "repaired", the kind has
// Kind.Repaired.

// warnTakenBack is a part of the warning about a reload that takes back unsaved changes.
const warnTakenBack = "has taken back unsaved changes"

// A spare is a second copy of a room's table.
type spare[M any] struct {
	*table[M]
	seen    *machine // the game when the copy was loaded
	endings int      // see room.endings
}

// These operations come between the load of a copy and its use. The repairs bypass the room.
var (
	repairOps = []string{"recover", "redact", "repair"}
	otherOps  = []string{
		"snapshot", "compact", "retain", "migrate", "mark", "rebuild", "unarchive",
		"append", "undo", "delete", "purge", "succeed", "discard",
	}
)

func (w *world) opCopy(n name) {
	n.Kind = w.KeepKind
	w.stores[n.Kind].(interface{ playCopy(name) }).playCopy(n)
}

// playCopy uses the copy that an earlier call has left, and then one that has missed at most one
// operation.
func (s keepStore[M]) playCopy(n name) {
	w := s.w
	s.useCopy(n)
	s.playShare(n)
	if w.on("fork") && w.rolledBackTo == 0 && w.chance(3) {
		s.playFork(n)
	}
	if w.on("live") && w.on("repaired") && w.chance(2) {
		s.playSet(n)
	}
	if s.loadCopy(n) && w.rolledBackTo == 0 { // Some of these operations would end the rollback.
		between := op{pick(w.rng, slices.Concat(repairOps, repairOps, otherOps)), n, w.rng.Uint64()}
		if w.do(between); slices.Contains(repairOps, between.What) {
			s.checkRoom(n)
		}
		s.useCopy(n)
		s.loadCopy(n)
	}
}

// playSet corrects a string in a room with the command set. All of the room's memory must remain,
// and so must a change that the rest of the server has made to it.
func (s keepStore[M]) playSet(n name) {
	w := s.w
	if w.flush(); w.Model[n].missing() != nil || w.rolledBackTo != 0 || w.Model[n].last().Version != w.Version {
		return
	}
	memory := func() (all string) {
		w.must("load the table", s.withTable(n.ID, func(r *room[M]) error {
			t := r.table
			all = fmt.Sprintf("%p %p %p %p", t.conn, t.odometer, t.effect, t.counts)
			for i, p := range t.seats {
				all += fmt.Sprintf(" %p %p %p", &t.seats[i], p, p.conn)
			}
			return nil
		}))
		return all
	}
	before := memory()
	if w.sometimes("compact", 4) && w.on("recover") && !w.snapshotOnly(n) {
		w.write(w.newMark(n, w.Model[n].seq()))
		w.compact(n, w.Model[n].seq())
	}
	// If the room has not seen that record, no log shows that it is harmless.
	mayTakeBack := w.Model[n].last().maintenance() && w.Model[n].Base == w.Model[n].seq()
	kept := func() bool { return !mayTakeBack }
	w.forgetWarnings()
	if (w.chance(2) || mayTakeBack) && s.changeFromOutside(n) {
		kept = func() bool { return s.keptOutsideChange(n, mayTakeBack) }
	}
	w.liveSet(n)
	inPlace := kept()
	if s.checkRoom(n); inPlace {
		w.same("set keeps the memory of a room", n, before, memory())
	}
	w.awaitBackground()
}

// outside is the key that changeFromOutside adds to the counts of a table.
const outside = "outside"

// changeFromOutside changes a map of a room without a save, and reports whether it has one.
func (s keepStore[M]) changeFromOutside(n name) (changed bool) {
	s.w.must("load the table", s.withTable(n.ID, func(r *room[M]) error {
		if changed = r.table.counts != nil; changed {
			s.w.log("the server changes a map of %v", n)
			r.table.counts[outside] = 1
		}
		return nil
	}))
	return changed
}

// keptOutsideChange waits for a room to have the stored padding, reports whether the change of
// changeFromOutside is still there, and takes it back. The reload must have warned if it is not.
func (s keepStore[M]) keptOutsideChange(n name, mayTakeBack bool) (kept bool) {
	w, r := s.w, s.rooms[n.ID]
	w.eventually("Kind.Repaired does not reload a room", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if want := w.Model[n].last().State.Core.Padding; r.table.padding != want {
			return fmt.Errorf("%v: want %q, got %q", n, want, r.table.padding)
		}
		kept = r.table.counts[outside] == 1
		delete(r.table.counts, outside)
		return nil
	})
	if !kept && !mayTakeBack {
		w.fail("set takes back an unsaved change", "%v", n)
	}
	if !kept {
		w.expectWarning(warnTakenBack, true)
	}
	return kept
}

// playFork forks a game, and uses the fork's table under the ID of the original, as a server does
// whose tables know their IDs.
func (s keepStore[M]) playFork(n name) {
	w := s.w
	seq, to, m, want := w.planFork(n, "")
	if want != nil {
		return
	}
	w.change(fmt.Sprintf("Fork %v at %d, to play it under that ID, to", n, seq), to, m, nil, func() error {
		_, err := s.Fork(ctx, n.ID, sp.AtSeq(seq), to.ID)
		return err
	})
	w.do(op{pick(w.rng, []string{"compact", "snapshot", "redact", "repair", "append", "migrate"}), to, w.rng.Uint64()})
	if w.Model[to].missing() != nil || w.Model[n] == nil {
		return
	}
	st, err := s.tables.Load(ctx, to.ID)
	w.must("Load a fork", err)
	s.expectRefusal(n, st.Value, sp.ErrConflict)
	w.checkLatest(n)
}

// loadCopy brings the room up to date and loads a copy, if the game exists.
func (s keepStore[M]) loadCopy(n name) bool {
	w := s.w
	if w.Model[n].missing() != nil {
		return false
	}
	w.log("load a copy of %v", n)
	w.must("Load a copy", s.withTable(n.ID, func(r *room[M]) error {
		st, err := s.tables.Load(ctx, n.ID)
		r.spare = &spare[M]{st.Value, w.Model[n], r.endings}
		return err
	}))
	return true
}

// useCopy writes with the copy of a game, if it has one, and drops it.
func (s keepStore[M]) useCopy(n name) {
	w, r := s.w, s.rooms[n.ID]
	c := r.spare
	if r.spare = nil; c == nil {
		return
	}
	w.nextStep()
	m, ended := w.Model[n], c.endings != r.endings
	switch {
	case ended && m.missing() != nil:
		s.expectRefusal(n, c.table, sp.ErrDeleted)
	case ended:
		s.expectRefusal(n, c.table, sp.ErrConflict)
	case m.last().Deleted: // by the underlying store
		s.saveCopy(n, c.table)
	case m.last().State.equal(c.seen.last().State):
		// After changes that cancel out, nothing would be overwritten, so either result is right.
		since := m.Records[len(c.seen.Records):]
		if !slices.ContainsFunc(since, func(r record) bool { return !r.maintenance() }) {
			w.must("load the table", s.withTable(n.ID, func(*room[M]) error { return nil }))
			s.saveCopy(n, c.table)
			s.checkRoom(n)
		}
	case m.last().Life != c.seen.last().Life:
		s.expectRefusal(n, c.table, sp.ErrConflict)
	default:
		s.expectRefusal(n, c.table, keep.ErrStale)
		if w.sometimes("send", 2) && !w.on("repaired") { // The message would wait for a reload.
			s.sendAndWait(n.ID, c.table)
			w.expectUnsaved(n.ID, true)
		}
		c.mu.Lock()
		_, err := s.tables.Reload(ctx, n.ID, c.table)
		c.mu.Unlock()
		w.must("Reload a copy", err)
		w.sameGame("Reload a copy", n, m.last().State, s.program.game(c.table))
	}
	w.checkLatest(n)
}

// saveCopy saves a change to a copy that is not stale.
func (s keepStore[M]) saveCopy(n name, t *table[M]) {
	g := s.program.game(t)
	g.Gold++
	s.program.set(t, g)
	g.Core.Die = 0 // The model does not know it.
	s.w.write(&write{
		what: "Save a copy of", game: n, plan: func(d *draft) error { return d.keep(g) },
		call: func(...sp.WriteOption) (sp.Head, error) {
			defer s.replacing(n.ID)()
			return s.tables.Save(ctx, n.ID, t)
		},
	})
	s.w.awaitBackground()
}

// expectRefusal makes a random write with a table that has missed a change.
func (s keepStore[M]) expectRefusal(n name, t *table[M], want error) {
	w, what := s.w, pick(s.w.rng, []string{"Save", "Save", "Go", "Revert", "Delete"})
	w.log("%s with an old table of %v: error %v", what, n, want)
	t.mu.Lock()
	defer t.mu.Unlock()
	var err error
	switch what {
	case "Save":
		_, err = s.tables.Save(ctx, n.ID, t)
	case "Go":
		w.allowUnsaved(n.ID)
		ack := s.tables.Go(ctx, n.ID, t)
		if want == keep.ErrStale && unsaved.Grace == 0 && !w.on("repaired") {
			w.expectUnsaved(n.ID, true) // Reading the error ends the report.
		}
		_, err = ack.Wait(ctx)
	case "Revert":
		_, err = s.tables.Revert(ctx, n.ID, t, sp.BeforeLast())
	case "Delete":
		if err = s.tables.Delete(ctx, n.ID, t); want != keep.ErrStale {
			want = nil // It does nothing.
		}
	}
	w.expect(what+" with an old table", want, err)
	w.same("an old table gets ErrStale", err, want == keep.ErrStale, errors.Is(err, keep.ErrStale))
	w.use("copies")
}

// checkRoom checks a room that was up to date before someone else wrote to its game. Kind.Repaired
// must reload it, and without that it must be refused.
func (s keepStore[M]) checkRoom(n name) {
	w, r := s.w, s.rooms[n.ID]
	if w.Model[n].missing() != nil {
		return
	}
	w.eventually("Kind.Repaired does not reload a room", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		switch want, got := w.Model[n].last().State, s.program.game(r.table); {
		case want.equal(got):
			if r.stale && w.on("repaired") {
				r.stale = false // The next move relies on that reload.
				w.use("repaired")
			}
		case w.on("repaired"):
			return fmt.Errorf("%v: want %v, got %v", n, want, got)
		default:
			s.expectRefusal(n, r.table, keep.ErrStale)
		}
		return nil
	})
}

// repaired is Kind.Repaired.
func (s keepStore[M]) repaired(id string, reload func(*table[M]) error) {
	r := s.rooms[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.table == nil {
		return
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	err := reload(r.table)
	replaced := r.stale && errors.Is(err, sp.ErrConflict)
	if err != nil && !replaced && !isAny(err, sp.ErrDeleted, sp.ErrClosed) {
		s.w.notice("the reload of Kind.Repaired fails", "%s: %v", id, err)
	}
}
