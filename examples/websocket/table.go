package main

import (
	"encoding/json"
	"time"

	"github.com/liap-tui/savepoint"
)

// A Table is what one player or spectator sees of a Game.
type Table struct {
	Phase                       string
	Seconds, Turn, Next, Bidder int
	You                         int // the viewer's seat, or -1
	Cups                        []Cup
	Bid                         Bid
	Last                        *Round
	Began                       time.Time `json:"-"` // Browsers get the time that is left instead.
}

// A Cup is what a viewer sees of a Seat. A hidden die is 0.
type Cup struct {
	Name string
	Dice []int
}

func see(g *Game, viewer string) Table {
	t := Table{
		Phase: g.Phase, Seconds: g.Seconds, Turn: g.Turn, Next: g.Next, Bidder: g.Bidder,
		You: g.seatOf(viewer), Cups: []Cup{}, Bid: g.Bid, Last: g.Last, Began: g.Began,
	}
	for i, s := range g.Seats {
		cup := Cup{s.Name, make([]int, len(s.Dice))}
		if i == t.You {
			copy(cup.Dice, s.Dice)
		}
		t.Cups = append(t.Cups, cup)
	}
	return t
}

// A Listing is what a visitor of the lobby sees of a Game.
type Listing struct {
	ID, Phase     string
	Names         []string
	Free, Seconds int
	Yours         bool
}

// No turn timer runs in waitingPhase, so sweep deletes the tables that stay in it.
const waitingPhase = "open"

// A game in finalPhase has a result, a replay and a rematch.
const finalPhase = "over"

var listedPhases = []string{waitingPhase, "playing"}

func describe(id string, g *Game, viewer string) Listing {
	l := Listing{ID: id, Phase: g.Phase, Names: []string{}, Seconds: g.Seconds, Yours: g.seatOf(viewer) >= 0}
	for _, s := range g.Seats {
		l.Names = append(l.Names, s.Name)
	}
	if g.Phase == "open" {
		l.Free = maxSeats - len(g.Seats)
	}
	return l
}

// rematchEvents returns the events that open another table like g, and that seat p there.
func rematchEvents(g *Game, p Player) (open, join savepoint.Event[Game]) {
	return Opened{g.Seconds}, Joined{p.Name}
}

// A Move is what a player does at a Table. Pages stay open through a deploy or a rollback, so
// both types must remain compatible with the pages of neighboring releases.
type Move struct {
	Type, Name        string
	Turn, Count, Face int
}

// parseMove lists the events that players may send, which excludes Opened and TimedOut.
func parseMove(data []byte) savepoint.Event[Game] {
	var m Move
	if json.Unmarshal(data, &m) != nil {
		return nil
	}
	switch m.Type {
	case "join":
		return Joined{m.Name}
	case "start":
		return Started{}
	case "raise":
		return Raised{m.Turn, m.Count, m.Face}
	case "call":
		return Called{m.Turn}
	}
	return nil
}
