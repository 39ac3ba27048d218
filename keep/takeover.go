package keep

import (
	"errors"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file lets a new struct take the ID of a stored game that is finished.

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
	// The games are equal. A record is added only if an undo would otherwise reach the predecessor.
	if _, err := m.Preview(savepoint.BeforeLast()); err != nil {
		return nil
	}
	return m.Append(Patch{})
}

var errInPlay = classified{errors.New("the struct is new, but a game in play has its ID: use an unused ID; " +
	"or get that game with LoadOrCreate, or end it with Machines().Delete"), savepoint.ErrConflict}

// inPlay reports whether m has a game that is neither finished nor deleted.
func (s *store) inPlay(m *savepoint.Machine[Document], v *visit) bool {
	return v.Stamp().Exists() && !m.State().empty() && !slices.Contains(s.typ.Final, s.typ.metaOf(m.State()).Phase)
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
