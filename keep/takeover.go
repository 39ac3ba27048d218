package keep

import (
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file lets a new struct take the ID of a stored game.

// takeOver stores doc as the first state of a game that replaces the one in m.
func (v *saving) takeOver(m *savepoint.Machine[Document], doc []byte) error {
	s := v.store
	if !s.typ.canReach(m, doc) {
		if err := s.typ.rooms.delete(m, &v.visit); err != nil {
			return err
		}
	}
	v.TagNewGame()
	before := v.Stamp()
	if err := s.write(m, doc); err != nil || v.Stamp() != before {
		return err
	}
	// The games are equal. An application may rebuild its struct for each save, so a record is
	// added only if an undo would otherwise reach the predecessor.
	if _, err := m.Preview(savepoint.BeforeLast()); err != nil {
		return nil
	}
	return m.Append(Patch{})
}

// warnOfTakeover logs that the game in m is being replaced by doc, if that undoes a repair, or if
// this process has neither played the game nor seen that it is finished.
func (v *saving) warnOfTakeover(m *savepoint.Machine[Document], doc []byte) {
	s := v.store
	b := v.binding
	head := m.Head()
	known, finished := !s.shared && head.Updated.After(s.typ.rooms.since), s.typ.finished(m.State().current())
	var repaired bool
	s.typ.rooms.locked(func() {
		repaired = s.typ.rooms.corrected[v.id]
		known = known || b.warned || b.savedIn == s.opening || (b.loadedIn == s.opening && finished)
		b.warned = true
	})
	switch {
	case repaired && !s.typ.sameGame(m.State().current(), doc):
		s.bridge.Logger().Warn("a new struct replaces a game that was just repaired, so the repair remains only in the history: "+
			"if both are the same game, always save it through the same pointer, set Kind.Repaired, and repeat the repair", "kind", s.typ.Name, "id", v.id, "seq", head.Seq)
	case !known:
		s.bridge.Logger().Warn("a new game replaces one that this process has not played, which remains only in the history: "+
			"use LoadOrCreate for an ID that may exist, and do not restart a counter of IDs", "kind", s.typ.Name, "id", v.id, "seq", head.Seq)
	}
}

// correct implements exchange.Patched.Corrected. The ID is remembered until its next save or its
// removal, even if no struct of the game is in memory.
func (r *rooms) correct(id string) {
	r.locked(func() {
		if r.corrected == nil {
			r.corrected = map[string]bool{}
		}
		r.corrected[strings.Clone(id)] = true
	})
}

// isFork reports whether a struct was loaded from a fork of the game that v visits. A fork copies
// all fields, so such a struct probably has the wrong ID by accident.
func (s *store) isFork(t *tracked, v *visit) (bool, error) {
	var origins record.Origins
	var unknown []string // An old or missing stamp does not tell.
	s.typ.rooms.locked(func() {
		for _, b := range *t.bindings {
			origins |= b.origins
			if b.loaded && b.origins == 0 {
				unknown = append(unknown, b.id)
			}
		}
	})
	for _, id := range unknown {
		more, err := v.OriginsOf(id)
		if err != nil {
			return false, err
		}
		origins |= more
	}
	return origins.MayHave(v.binding.id), nil
}
