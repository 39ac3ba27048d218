// Package table is a small card game with phases and rules.
package table

import (
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
)

// State is the state of a game.
type State struct {
	Phase  string
	Seats  []string
	Hands  map[int][]string
	Turn   int
	Played []string
	Scores map[string]int
	Note   string
}

// Dealt starts a game.
type Dealt struct {
	Seats []string
	Hands map[int][]string
}

// Check rejects a second deal.
func (e Dealt) Check(t *State, _ savepoint.Meta) error {
	if t.Phase != "waiting" {
		return errors.New("the cards are dealt already")
	}
	return nil
}

// Apply implements savepoint.Event.
func (e Dealt) Apply(t *State, _ savepoint.Meta) error {
	t.Phase, t.Seats, t.Hands, t.Scores = "turn", e.Seats, e.Hands, map[string]int{}
	return nil
}

// ErrNotYourTurn is the error of Played.Check.
var ErrNotYourTurn = errors.New("not your turn")

// Played moves a card from a hand to the table.
type Played struct {
	Seat int
	Card string
}

// Check rejects a card that is played out of turn.
func (e Played) Check(t *State, _ savepoint.Meta) error {
	if t.Phase != "turn" || e.Seat != t.Turn {
		return fmt.Errorf("seat %d: %w", e.Seat, ErrNotYourTurn)
	}
	return nil
}

// Apply implements savepoint.Event.
func (e Played) Apply(t *State, _ savepoint.Meta) error {
	i := slices.Index(t.Hands[e.Seat], e.Card)
	if i < 0 {
		return fmt.Errorf("seat %d has no %s", e.Seat, e.Card)
	}
	t.Hands[e.Seat] = slices.Delete(t.Hands[e.Seat], i, i+1)
	t.Played = append(t.Played, e.Card)
	t.Turn = (t.Turn + 1) % len(t.Seats)
	return nil
}

// Noted is an event that is registered by pointer. Its Apply fails or panics, depending on its
// fields.
type Noted struct {
	Text  string
	Fail  bool
	Panic bool
	Tags  []string
}

// Apply implements savepoint.Event.
func (e *Noted) Apply(t *State, m savepoint.Meta) error {
	t.Note = fmt.Sprintf("%s by %s", e.Text, m.Actor)
	if e.Fail {
		return errors.New("noted fails")
	}
	if e.Panic {
		panic("noted panics")
	}
	return nil
}

// Moved sets the phase to any other one.
type Moved struct{ To string }

// Apply implements savepoint.Event.
func (e Moved) Apply(t *State, _ savepoint.Meta) error { t.Phase = e.To; return nil }

// Kind returns the kind of table, with rules for its phases.
func Kind() savepoint.Kind[State] {
	return savepoint.Kind[State]{
		Name: "table",
		Events: savepoint.Events[State]{
			"dealt": Dealt{}, "played": Played{}, "noted": &Noted{}, "moved": Moved{},
		},
		Unrecorded: true,
		New:        func() State { return State{Phase: "waiting"} },
		Phase:      func(t *State) string { return t.Phase },
		Legal:      map[string][]string{"waiting": {"turn", "scoring"}, "turn": {"turn", "scoring"}, "scoring": {"waiting"}},
		Validate: func(t *State) error {
			if t.Note == "invalid by " {
				return errors.New("the note is not valid")
			}
			return nil
		},
	}
}

// KindOf returns Kind with a strategy.
func KindOf(st savepoint.Strategy) savepoint.Kind[State] {
	k := Kind()
	k.Strategy = st
	return k
}

// Deal returns the event that starts a game of two.
func Deal() Dealt {
	return Dealt{Seats: []string{"ann", "bob"}, Hands: map[int][]string{
		0: {"7H", "8H", "9H", "TH", "JH"}, 1: {"7S", "8S", "9S", "TS", "JS"}}}
}

// Plays is a legal sequence of moves after Deal.
var Plays = []Played{{0, "7H"}, {1, "7S"}, {0, "8H"}, {1, "8S"}, {0, "9H"}, {1, "9S"}, {0, "TH"}, {1, "TS"}}
