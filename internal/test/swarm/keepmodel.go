package swarm

import (
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// With the feature "keep", one of the kinds belongs to package keep. It shares the model and the
// operations with the event kinds. This file holds what the model predicts differently for it.

// keeps reports whether a game belongs to package keep.
func (s *setup) keeps(n name) bool { return s.On["keep"] && n.Kind == s.KeepKind }

// blankGame stands for the state of a game of keep before its first save, which cannot be loaded.
func blankGame() game { return game{Core: core{Trail: -1}} }

func (g game) blank() bool { return g.Core.Trail < 0 }

// initial returns the state that the library starts a game from.
func (s *setup) initial(n name) game {
	if s.keeps(n) {
		return blankGame()
	}
	return newGame()
}

// afterKept returns the state of a game of keep after a move. The server does not know the seq, and
// applies the rules itself. They are the same in every release, because no load replays them.
func (g game) afterKept(mv move, at int64) (game, error) {
	if mv.Name == "sit" { // Kind.Deadline is not told the time of the last activity.
		mv.Name = "arm"
	}
	after, err := g.after(mv, 0, at, true)
	if err == nil && (mv.check(&g.Core) != nil || after.Gold < 0) {
		err = errRule
	}
	return after, err
}

// keptStep returns the step that a game of keep makes in place of an Update. It has only one, and
// by default saves the game unchanged.
func keptStep(steps []step) step {
	for _, s := range steps {
		if s.what != "delete" && s.what != "refuse" {
			return s
		}
	}
	return step{what: "move", move: move{Name: "idle"}}
}

// changing replaces a step that leaves a game of keep as it is, if the releases differ in their
// types. Such a save then stores a record, unless the document already has the form of the release.
func (w *world) changing(n name, s step) step {
	unchanged := (s.what == "move" && s.move.Name == "idle") || (s.what == "save" && s.state.equal(w.draft(n).current()))
	lacksNewField := w.Previous > 0 && w.on("newfield")
	lacksMail := w.RolledBackAt > 0 && w.on("redact") // A redaction may have dropped it; see mailOf.
	if unchanged && (lacksNewField || lacksMail) {
		return step{what: "move", move: move{Name: "add"}}
	}
	return s
}

// unsavable reports whether a write fails before it reaches the database. The server lets a move
// that breaks the rules put a value into the table that cannot be stored.
func (w *world) unsavable(wr *write) bool {
	if !w.keeps(wr.game) || wr.callback == nil || wr.callback.steps[0].what != "move" {
		return false
	}
	_, err := w.draft(wr.game).current().afterKept(wr.callback.steps[0].move, w.Clock)
	return err != nil
}

// keep is keep.Store.Save.
func (d *draft) keep(g game) error {
	before := d.last().State
	creates := d.last().Deleted || before.blank()
	if !creates && g.equal(before) {
		return nil
	}
	d.upgrade()
	if err := d.w.allowed(before, g); err != nil && !creates {
		return err
	}
	if _, known := d.w.nextStages()[g.Core.Stage]; creates && !known { // It is from before a rollback.
		return sp.ErrIllegal
	}
	if creates {
		d.addSaved(g)
		return nil
	}
	r := d.add("move", "")
	r.State, r.Undo, r.Redo = g, push(r.Undo, d.seq()-1), nil
	return nil
}

// takeOver is the first save of a new struct under the ID of a live game. An undo stops there.
func (d *draft) takeOver(g game) {
	from := d.last().State.Core.Stage
	if _, known := d.w.nextStages()[from]; !known && from != g.Core.Stage { // No legal change leads there.
		d.w.must("the model", d.delete())
		d.addSaved(g)
		d.last().Undo, d.last().Redo = nil, nil
		return
	}
	d.upgrade()
	r := d.add("move", "")
	r.State, r.Undo, r.Redo = g, nil, nil
}

// outOfReach reports whether the redaction of a game of keep removes a name that would remain in a
// snapshot of a newer version before the base.
func (red *redaction) outOfReach(m *machine, base uint64, version int) bool {
	var removes, remains bool
	for seq := m.First; seq <= m.seq(); seq++ {
		r := m.record(seq)
		if seq < base && !slices.Contains(red.snapshots, seq) {
			continue
		}
		if slices.Contains(r.State.Core.Players, red.who) {
			removes, remains = removes || r.Version <= version, remains || r.Version > version
		}
	}
	return removes && remains
}

// afterKeptRedaction returns a game of keep after keep.Store.Redact, which rewrites every record in
// its log and every earlier snapshot.
func (w *world) afterKeptRedaction(n name, red *redaction) (*machine, error) {
	old, who := w.Model[n], red.who
	switch {
	case w.snapshotOnly(n):
		return nil, sp.ErrUnsupported
	case old == nil:
		return nil, sp.ErrNotFound
	}
	base := max(old.Base, red.base)
	switch {
	case base > old.seq():
		return nil, sp.ErrNoPoint
	case old.record(base).Version > w.Version:
		return nil, sp.ErrNewer
	case old.hasNewer(w.Version, base+1), w.lacksNewerMinor(n, base+1):
		return nil, sp.ErrUnsupported
	}
	if red.outOfReach(old, base, w.Version) {
		return nil, sp.ErrUnsupported
	}
	m := old.clone()
	for seq := m.First; seq <= m.seq(); seq++ {
		r := m.record(seq)
		if r.Actor == who && seq > base {
			r.Actor, r.Key = "", ""
		}
		names := slices.Clone(r.State.Core.Players)
		if i := slices.Index(names, who); i >= 0 {
			names[i] = anonymous
		}
		r.State.Core.Players = names
	}
	m.allRewritten()
	m.dropKeys(old, base)
	m.untag(func(seq uint64) bool { return seq > base })
	return m, nil
}

// mayLackNewerMinor reports whether a game of keep has records of a newer minor version, after a
// major rollback too. Redact refuses it if that rollback has left the consent to lack a field, which
// the model does not follow for such a kind.
func (w *world) mayLackNewerMinor(n name) bool {
	newer := func(r record) bool { return r.ByUpdate && !r.HandsBack }
	return w.keeps(n) && w.wentBack() && w.on("minor") && w.on("migrate") && slices.ContainsFunc(w.Model[n].Records, newer)
}
