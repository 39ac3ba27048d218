package game

import (
	"fmt"
	"slices"
)

// MaxZeros is the number of rounds in a row in which a player may declare 0.
const MaxZeros = 2

// RoundStarted is the server's move in round_start. It announces the starter, who declares first.
type RoundStarted struct{ Starter int }

// Check allows the move in round_start if it names the right starter.
func (e RoundStarted) Check(g *Game) error {
	if err := g.checkPhase("a round's start", RoundStart); err != nil {
		return err
	}
	if e.Starter != g.Starter {
		return fmt.Errorf("the starter is given as seat %d, but must be seat %d", e.Starter, g.Starter)
	}
	return nil
}

// Apply opens the declaration.
func (e RoundStarted) Apply(g *Game) error {
	if err := checkSeat(e.Starter); err != nil {
		return err
	}
	g.Phase = Declaration
	g.ToMove = e.Starter
	return nil
}

// Declared is a player's move in declaration: the number of piles the player intends to take.
type Declared struct {
	Seat  int
	Piles int
}

// Check allows the seat whose turn it is to declare one of the numbers that Allowed returns.
func (e Declared) Check(g *Game) error {
	if err := g.checkMove("a declaration", Declaration, e.Seat); err != nil {
		return err
	}
	allowed := g.Allowed(e.Seat)
	if slices.Contains(allowed, e.Piles) {
		return nil
	}
	switch total, _ := g.declared(); {
	case e.Piles < 0 || e.Piles > HandSize:
		return fmt.Errorf("seat %d declared %d: the allowed values are %v", e.Seat, e.Piles, allowed)
	case e.Piles == 0 && g.Players[e.Seat].Zeros >= MaxZeros:
		return fmt.Errorf("seat %d declared 0 after %d rounds of 0 in a row: the allowed values are %v", e.Seat, g.Players[e.Seat].Zeros, allowed)
	default:
		return fmt.Errorf("seat %d declared %d after %d: the total must not be %d; the allowed values are %v",
			e.Seat, e.Piles, total, HandSize, allowed)
	}
}

// Apply records the declaration. After the fourth one, the starter leads the first turn.
func (e Declared) Apply(g *Game) error {
	if err := checkSeat(e.Seat); err != nil {
		return err
	}
	p := &g.Players[e.Seat]
	p.Declared = e.Piles
	if e.Piles == 0 {
		p.Zeros++
	} else {
		p.Zeros = 0
	}
	g.ToMove = next(e.Seat)
	if _, n := g.declared(); n == Seats {
		g.Phase = Turn
		g.Turn = 1
		g.Leader, g.ToMove = g.Starter, g.Starter
	}
	return nil
}

// Allowed returns the numbers of piles that the seat may declare, given the declarations so far, in
// ascending order. These are 0 to 8, except for a third 0 in a row and, for the last declarer, the
// number that would make the total 8. It does not check whose move it is. It returns nothing for a
// seat that does not exist.
func (g *Game) Allowed(seat int) []int {
	if !inRange(seat) {
		return nil
	}
	total, n := g.declared()
	var allowed []int
	for piles := range HandSize + 1 {
		if (piles == 0 && g.Players[seat].Zeros >= MaxZeros) || (n == Seats-1 && total+piles == HandSize) {
			continue
		}
		allowed = append(allowed, piles)
	}
	return allowed
}

// declared returns the sum and the number of the declarations so far.
func (g *Game) declared() (total, n int) {
	for i := range g.Players {
		if d := g.Players[i].Declared; d != Undeclared {
			total += d
			n++
		}
	}
	return total, n
}
