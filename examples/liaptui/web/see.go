package web

import (
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/view"
)

// Table is one viewer's view of a game. It has no fields for what is hidden from that viewer.
type Table struct {
	Step       string // identifies the point of the game; a move is valid only for the Step it names
	Phase      string
	Round      int
	Multiplier int // for this round's points
	Seats      [game.Seats]Seat
	ToMove     int // a seat, or -1
	Starter    int
	Plays      []Play // on the table, in the order of play
	Taker      int    // the seat whose play is the strongest so far, or -1
	Last       []Play // the plays of the previous turn
	LastTaker  int    // the seat that won it
	Winners    []int

	You     int          // the viewer's seat, or -1
	Hand    []game.Piece // the viewer's pieces
	Allowed []int        // the numbers of piles that the viewer may declare now
	Sets    []Set        // the sets that the viewer may lead now
}

// Seat is the public information about a player.
type Seat struct {
	Name     string // empty while the seat is free
	Bot      bool
	Pieces   int // in the hand
	Declared int // -1 before the declaration
	Piles    int
	Score    int
	Gained   int // in the round that has ended
	Missed   int // consecutive moves that the clock made for the player
}

// Play holds the pieces that a player has put on the table.
type Play struct {
	Seat int
	Set
}

// Set holds pieces that are played together, and the type of set that they form, which is empty if
// they form none.
type Set struct {
	Set    game.SetType
	Pieces []game.Piece
}

// Views lets the inspector show what is sent to each person at a table, and to a spectator.
func Views(games *savepoint.Store[game.Game]) inspect.View {
	return inspect.ViewOf(view.New(games, see), func(g *game.Game) map[string]string {
		viewers := map[string]string{"a spectator": ""}
		for _, p := range g.People {
			viewers[g.Players[p.Seat].Name] = p.Key
		}
		return viewers
	})
}

// stepOf returns a string that is different each time a player is asked to move. Unlike the
// machine's Seq it follows from what everyone sees, and maintenance does not change it.
func stepOf(g *game.Game) string {
	held := 0
	for i := range g.Players {
		held += len(g.Players[i].Hand)
	}
	return fmt.Sprintf("%d.%d.%s.%d.%d", g.Round, g.Multiplier, g.Phase, held, g.ToMove)
}

// see returns a viewer's view of a game. If viewer is the key of a seated person, the view includes
// that person's hand.
func see(g *game.Game, viewer string) Table {
	t := Table{
		Step: stepOf(g), Phase: g.Phase, Round: g.Round, Multiplier: g.Multiplier, ToMove: g.ToMove, Starter: g.Starter, Winners: g.Winners,
		Plays: plays(g.Plays), Taker: game.NoSeat, Last: plays(g.Last), LastTaker: g.Leader, You: game.NoSeat,
	}
	if taker, err := g.TurnWinner(); err == nil {
		t.Taker = taker
	}
	for i := range g.Players {
		p := &g.Players[i]
		t.Seats[i] = Seat{
			Name: p.Name, Bot: p.Name != "", Pieces: len(p.Hand), Declared: p.Declared, Piles: p.Piles, Score: p.Score,
		}
		if g.Phase == game.Scoring || g.Phase == game.GameOver {
			t.Seats[i].Gained = game.Points(p.Declared, p.Piles) * g.Multiplier
		}
	}
	for _, p := range g.People {
		t.Seats[p.Seat].Bot, t.Seats[p.Seat].Missed = false, p.Missed
		if p.Key == viewer {
			t.You, t.Hand = p.Seat, g.Players[p.Seat].Hand
		}
	}
	if t.You == game.NoSeat || t.You != g.ToMove {
		return t
	}
	switch {
	case g.Phase == game.Declaration:
		t.Allowed = g.Allowed(t.You)
	case g.Phase == game.Turn && len(g.Plays) == 0:
		for _, pieces := range game.Sets(t.Hand) {
			t.Sets = append(t.Sets, setOf(pieces))
		}
	}
	return t
}

func plays(of []game.Play) []Play {
	all := make([]Play, len(of))
	for i, p := range of {
		all[i] = Play{p.Seat, setOf(p.Pieces)}
	}
	return all
}

func setOf(pieces []game.Piece) Set { return Set{game.Recognise(pieces).Type, pieces} }
