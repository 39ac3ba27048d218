// Package hoard is a game in two versions, for tests that combine migrations with other features.
// Version 2 renames a field and both phases.
package hoard

import (
	"errors"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// State is the state of version 1.
type State struct {
	Gold  int
	Names []string
}

// State2 is the state of version 2.
type State2 struct {
	Coins int
	Names []string
}

// With and With2 abbreviate the stores of the two versions, for callbacks of dbtest.WithKind.
type (
	With  = *savepoint.Store[State]
	With2 = *savepoint.Store[State2]
)

// Dug adds gold, and the name of the finder if there is one.
type Dug struct {
	N    int
	Name string
}

// Apply implements savepoint.Event.
func (e Dug) Apply(h *State, _ savepoint.Meta) error {
	h.Gold += e.N
	if e.Name != "" {
		h.Names = append(h.Names, e.Name)
	}
	return nil
}

// Dug2 is Dug for version 2.
type Dug2 Dug

// Apply implements savepoint.Event.
func (e Dug2) Apply(h *State2, m savepoint.Meta) error {
	old := State{h.Coins, h.Names}
	err := Dug(e).Apply(&old, m)
	*h = State2{old.Gold, old.Names}
	return err
}

// Full is the amount at which a hoard enters its second phase.
const Full = 1000

// V1 is the version of Kind.
var V1 = savepoint.V(1, 0, 0)

// Kind returns version 1 of the kind.
func Kind() savepoint.Kind[State] {
	return savepoint.Kind[State]{
		Name:       "hoard",
		Events:     savepoint.Events[State]{"dug": Dug{}},
		Unrecorded: true,
		Phase:      func(h *State) string { return []string{"open", "over"}[min(h.Gold/Full, 1)] },
		Legal:      map[string][]string{"open": {"over"}},
	}
}

// Kind2 returns version 2 of the kind, with migrations in both directions.
func Kind2() savepoint.Kind[State2] {
	v2 := savepoint.V(2, 0, 0)
	return savepoint.Kind[State2]{
		Name: "hoard", Version: v2,
		Events:     savepoint.Events[State2]{"dug": Dug2{}},
		Unrecorded: true,
		Phase:      func(h *State2) string { return []string{"lobby", "done"}[min(h.Coins/Full, 1)] },
		Migrations: []savepoint.Migration{{From: V1, To: v2,
			Up:   savepoint.StructMigration(func(h State) (State2, error) { return State2{h.Gold, h.Names}, nil }),
			Down: savepoint.StructMigration(func(h State2) (State, error) { return State{h.Coins, h.Names}, nil }),
		}},
	}
}

// WriteSecret appends n records to hoard "a". The first holds the name "secret".
func WriteSecret(t *testing.T, s *savepoint.Store[State], n int) {
	t.Helper()
	dbtest.Must(t)(s.Update(t.Context(), "a", func(m *savepoint.Machine[State]) error {
		err := m.Append(Dug{N: 1, Name: "secret"})
		for range n - 1 {
			err = errors.Join(err, m.Append(Dug{N: 1}))
		}
		return err
	}))
}
