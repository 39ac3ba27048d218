package main

import (
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/liap-tui/savepoint"
)

// gameName names the kind, the database file and the cookie. Use lowercase letters and digits, and
// do not change it after your first release.
const gameName = "dice"

const (
	maxSeats = 6
	diceEach = 5
)

// A Game is the state of a table, including everyone's dice.
type Game struct {
	Phase   string // "open", "playing" or "over"
	Seconds int    // the length of a turn
	Seats   []Seat
	Turn    int       // counts the turns, so that a delayed move is not played in a later one
	Began   time.Time // the start of the turn
	Next    int       // the seat that is to move, or the winner
	Bidder  int
	Bid     Bid
	Last    *Round
}

// A Seat belongs to one player, who is out when no dice are left.
type Seat struct {
	Player, Name string
	Dice         []int
}

// A Bid claims that at least Count of all dice show Face.
type Bid struct{ Count, Face int }

// A Round is the public result of a finished round.
type Round struct {
	Loser int
	Bid   Bid
	Dice  [][]int // by seat; nil after a timeout
}

// These are the events. Their player is Meta.Actor, which a client cannot choose.
type (
	Opened   struct{ Seconds int }
	Joined   struct{ Name string }
	Started  struct{}
	Raised   struct{ Turn, Count, Face int }
	Called   struct{ Turn int }
	TimedOut struct{}
)

func kind(db *savepoint.DB) savepoint.Kind[Game] {
	return savepoint.Kind[Game]{
		Name:    gameName,
		Version: savepoint.V(1, 1, 0),
		Events: savepoint.Events[Game]{
			"opened": Opened{}, "joined": Joined{}, "started": Started{},
			"raised": Raised{}, "called": Called{}, "timed out": TimedOut{},
		},
		Recorded:      true, // The default. Version 1.0 of this game did not record.
		New:           func() Game { return Game{Phase: "open"} },
		Phase:         func(g *Game) string { return g.Phase },
		Labels:        labels,
		Validate:      validate,
		Final:         []string{"over"},
		FinalAsStored: true,
		Timer: func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
			return deadline(db, s.Head, s.Value.Began, s.Value.Seconds), TimedOut{}
		},
		TimerActor: func(g *Game) string { return g.Seats[g.Next].Player },
		Resume: func(g *Game, paused time.Duration) { // An undo returns the time that was left.
			if !g.Began.IsZero() {
				g.Began = g.Began.Add(paused)
			}
		},
	}
}

// validate keeps a mistyped repair, such as "savepoint set", from breaking a table.
func validate(g *Game) error {
	if !slices.Contains([]string{"open", "playing", "over"}, g.Phase) {
		return errors.New("the phase must be open, playing or over")
	}
	if min(g.Next, g.Bidder) < 0 || max(g.Next, g.Bidder) >= max(1, len(g.Seats)) {
		return errors.New("the fields Next and Bidder must be the numbers of seats")
	}
	for _, s := range g.Seats {
		for _, face := range s.Dice {
			if unrolled := face == 0 && g.Phase == "open"; !unrolled && (face < 1 || face > 6) {
				return errors.New("a die must show 1 to 6")
			}
		}
	}
	return nil
}

// deadline returns the end of the turn. The clock stops while moves cannot be stored.
func deadline(db *savepoint.DB, h savepoint.Head, began time.Time, seconds int) time.Time {
	if h.Phase != "playing" {
		return time.Time{}
	}
	if began.IsZero() { // A stored game may lack it.
		began = h.Updated
	}
	return began.Add(time.Duration(seconds)*time.Second + db.Downtime(began))
}

// nextTurn counts a turn and restarts the clock.
func (g *Game) nextTurn(m savepoint.Meta) {
	g.Turn++
	g.Began = m.Time
}

func (e Opened) Check(*Game, savepoint.Meta) error {
	if e.Seconds < 1 || e.Seconds > 3600 {
		return errors.New("a turn must last 1 to 3600 seconds")
	}
	return nil
}

func (e Opened) Apply(g *Game, _ savepoint.Meta) error {
	g.Seconds = e.Seconds
	return nil
}

func (e Joined) Check(g *Game, m savepoint.Meta) error {
	switch {
	case m.Actor == "":
		return errors.New("allow cookies and reload the page to play")
	case g.seatOf(m.Actor) >= 0:
		return errors.New("you already have a seat")
	case g.Phase != "open" || len(g.Seats) == maxSeats:
		return errors.New("there is no free seat")
	case strings.TrimSpace(e.Name) == "" || utf8.RuneCountInString(e.Name) > 20:
		return errors.New("choose a name of 1 to 20 characters")
	}
	return nil
}

func (e Joined) Apply(g *Game, m savepoint.Meta) error {
	g.Seats = append(g.Seats, Seat{m.Actor, e.Name, make([]int, diceEach)})
	return nil
}

func (Started) Check(g *Game, m savepoint.Meta) error {
	switch {
	case g.Phase != "open":
		return errors.New("the game has already started")
	case g.seatOf(m.Actor) < 0 || len(g.Seats) < 2:
		return errors.New("you need a seat and an opponent")
	}
	return nil
}

func (Started) Apply(g *Game, m savepoint.Meta) error {
	g.Phase = "playing"
	g.roll(m)
	return nil
}

func (e Raised) Check(g *Game, m savepoint.Meta) error {
	if err := g.checkTurn(m.Actor, e.Turn); err != nil {
		return err
	}
	total := 0
	for _, s := range g.Seats {
		total += len(s.Dice)
	}
	switch {
	case e.Count < 1 || e.Count > total || e.Face < 1 || e.Face > 6:
		return errors.New("the dice cannot show that")
	case e.Count < g.Bid.Count || (e.Count == g.Bid.Count && e.Face <= g.Bid.Face):
		return errors.New("bid more dice, or as many of a higher face")
	}
	return nil
}

func (e Raised) Apply(g *Game, m savepoint.Meta) error {
	g.Bid, g.Bidder, g.Next = Bid{e.Count, e.Face}, g.Next, g.firstWithDice(g.Next+1)
	g.nextTurn(m)
	return nil
}

func (e Called) Check(g *Game, m savepoint.Meta) error {
	if g.Bid.Count == 0 {
		return errors.New("there is no bid to call")
	}
	return g.checkTurn(m.Actor, e.Turn)
}

func (Called) Apply(g *Game, m savepoint.Meta) error {
	round, found := Round{Loser: g.Next, Bid: g.Bid}, 0
	for _, s := range g.Seats {
		round.Dice = append(round.Dice, slices.Clone(s.Dice))
		for _, face := range s.Dice {
			if face == g.Bid.Face {
				found++
			}
		}
	}
	if found < g.Bid.Count {
		round.Loser = g.Bidder
	}
	g.finish(round, m)
	return nil
}

func (TimedOut) Apply(g *Game, m savepoint.Meta) error {
	g.finish(Round{Loser: g.Next}, m)
	return nil
}

// finish takes a die from the loser of a round, who begins the next one.
func (g *Game) finish(r Round, m savepoint.Meta) {
	g.Seats[r.Loser].Dice = g.Seats[r.Loser].Dice[1:]
	g.Last, g.Bid, g.Next = &r, Bid{}, g.firstWithDice(r.Loser)
	g.roll(m)
	if g.firstWithDice(g.Next+1) == g.Next {
		g.Phase = "over"
	}
}

// roll begins a round.
func (g *Game) roll(m savepoint.Meta) {
	random := m.Rand()
	for _, s := range g.Seats {
		for i := range s.Dice {
			s.Dice[i] = 1 + random.IntN(6)
		}
		slices.Sort(s.Dice)
	}
	g.nextTurn(m)
}

func (g *Game) checkTurn(player string, turn int) error {
	switch {
	case g.Phase != "playing" || turn != g.Turn:
		return errors.New("that turn is over")
	case g.seatOf(player) != g.Next:
		return errors.New("it is not your turn")
	}
	return nil
}

// players returns who sits at the table, in the order of the seats.
func (g *Game) players() (players []Player) {
	for _, s := range g.Seats {
		players = append(players, Player{s.Player, s.Name})
	}
	return players
}

// winner returns the zero Player if nobody has won, as during the game or after a draw.
func (g *Game) winner() Player {
	if g.Phase != finalPhase || g.Next >= len(g.Seats) {
		return Player{}
	}
	return g.players()[g.Next]
}

// seatOf returns a player's seat, or -1 for a spectator. The empty ID has no seat, because both a
// redacted player and a visitor without a cookie have it.
func (g *Game) seatOf(player string) int {
	return slices.IndexFunc(g.Seats, func(s Seat) bool { return s.Player == player && player != "" })
}

// firstWithDice returns the first seat that is still in the game, going round from seat.
func (g *Game) firstWithDice(seat int) int {
	for len(g.Seats[seat%len(g.Seats)].Dice) == 0 {
		seat++
	}
	return seat % len(g.Seats)
}
