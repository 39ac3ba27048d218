package web

import (
	"math/rand/v2"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// A Clock drives the games that people play.
type Clock struct {
	Turn time.Duration // how long a person may think; then a bot makes the move
	Pace time.Duration // the shortest pause; a bot thinks three times as long, so that players can follow its moves
}

// pauses are how long the table is shown in each phase before the server moves, in multiples of
// Pace.
var pauses = map[string]time.Duration{game.Waiting: 1, game.Preparation: 2, game.RoundStart: 3, game.TurnResults: 6, game.Scoring: 20}

// Timer returns the Kind.Timer for the games that people play in db. Games among bots have no
// timer: the process that started them makes their moves.
func (c Clock) Timer(db *savepoint.DB) func(*savepoint.State[game.Game]) (time.Time, savepoint.Event[game.Game]) {
	return func(s *savepoint.State[game.Game]) (time.Time, savepoint.Event[game.Game]) { return c.next(db, s) }
}

// next returns the game's next automatic move, and when it is due.
func (c Clock) next(db *savepoint.DB, s *savepoint.State[game.Game]) (time.Time, savepoint.Event[game.Game]) {
	g, r := &s.Value, rand.New(chance{})
	if len(g.People) == 0 {
		return time.Time{}, nil
	}
	e := game.Server(g, r)
	if e == nil {
		e = game.Bot(g, g.ToMove, r)
	}
	if e == nil { // The game is waiting for players, or is over.
		return time.Time{}, nil
	}
	table := see(g, "")
	from, wait := c.wait(db, s.Updated, &table)
	if wait == 0 {
		return time.Time{}, nil
	}
	return from.Add(wait), stored.Event(e)
}

// wait returns how long a table waits for its next move, and from when, or zero if there is no
// limit. A player's clock is paused while the server is down.
func (c Clock) wait(db *savepoint.DB, lastMove time.Time, t *Table) (from time.Time, wait time.Duration) {
	bot := max(3*c.Pace, time.Millisecond)
	switch {
	case t.ToMove == game.NoSeat:
		return lastMove, max(pauses[t.Phase]*c.Pace, time.Millisecond)
	case t.Seats[t.ToMove].Bot:
		return lastMove, bot
	case mayReadRules(t):
		return lastMove, 0
	}
	return lastMove.Add(db.Downtime(lastMove)), max(c.turn(t), bot)
}

// turn returns the time of the person to move. While another person is waiting, it is half after a
// missed move and a quarter after more: short for someone who has left, but enough to come back.
func (c Clock) turn(t *Table) time.Duration {
	for seat, s := range t.Seats {
		if seat != t.ToMove && !s.Bot && s.Missed == 0 {
			return c.Turn >> min(t.Seats[t.ToMove].Missed, 2)
		}
	}
	return c.Turn
}

// mayReadRules reports whether the person to move has yet to make their first declaration, and keeps
// no other person waiting. Among friends, one who has left must not block the table.
func mayReadRules(t *Table) bool {
	for seat, s := range t.Seats {
		if seat != t.ToMove && !s.Bot {
			return false
		}
	}
	return t.Round == 1 && t.Seats[t.ToMove].Declared == game.Undeclared
}

// chance is a source of unpredictable random numbers.
type chance struct{}

func (chance) Uint64() uint64 { return rand.Uint64() }
