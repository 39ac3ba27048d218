package game

import (
	"errors"
	"fmt"
)

// MaxName is the maximum length of a player's name, in bytes.
const MaxName = 64

// Joined is a player's move: taking a free seat under a name that is not yet used at the table. A
// person can have only one seat at a table.
type Joined struct {
	Seat int
	Name string
	Key  string `json:",omitempty" msgpack:",omitempty"` // identifies a person; empty for a bot
}

// Check allows a free seat and an unused name of 1 to MaxName bytes, while the game is waiting for
// players.
func (e Joined) Check(g *Game) error {
	if err := checkSeat(e.Seat); err != nil {
		return err
	}
	if err := g.checkPhase("to join", Waiting); err != nil {
		return err
	}
	if e.Name == "" || len(e.Name) > MaxName {
		return fmt.Errorf("the name is %d bytes long: it must be 1 to %d", len(e.Name), MaxName)
	}
	if by := g.Players[e.Seat].Name; by != "" {
		return fmt.Errorf("seat %d is taken by %q", e.Seat, by)
	}
	for i := range g.Players {
		if g.Players[i].Name == e.Name {
			return fmt.Errorf("%q is already at this table: choose another name", e.Name)
		}
	}
	for _, p := range g.People {
		if p.Key == e.Key {
			return fmt.Errorf("you are already seated as %q: a player cannot have two seats", g.Players[p.Seat].Name)
		}
	}
	return nil
}

// Apply seats the player.
func (e Joined) Apply(g *Game) error {
	if err := checkSeat(e.Seat); err != nil {
		return err
	}
	g.Players[e.Seat].Name = e.Name
	if e.Key != "" {
		g.People = append(g.People, Person{Seat: e.Seat, Key: e.Key})
	}
	return nil
}

// Started is the server's move that ends the waiting phase. Round one is dealt next.
type Started struct{}

// Check allows the move once all seats are taken.
func (e Started) Check(g *Game) error {
	if err := g.checkPhase("to start", Waiting); err != nil {
		return err
	}
	if g.FreeSeat() != NoSeat {
		return errors.New("some seats are still free: the game starts when all four are taken")
	}
	return nil
}

// Apply opens round one.
func (e Started) Apply(g *Game) error {
	g.Phase = Preparation
	g.Round = 1
	return nil
}

// FreeSeat returns the lowest free seat, or NoSeat.
func (g *Game) FreeSeat() int {
	for i := range g.Players {
		if g.Players[i].Name == "" {
			return i
		}
	}
	return NoSeat
}
