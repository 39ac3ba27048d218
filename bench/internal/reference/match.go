package reference

import (
	"errors"
	"math/rand/v2"

	"github.com/liap-tui/savepoint"
)

// Match is the game of the reference load. Its encoded state has 2 to 5 KB, and its events have 20
// to 50 KB when the load begins.
type Match struct {
	Seats  [4]Seat
	Latest []string // the last moves
}

// Seat is a player of a Match.
type Seat struct {
	Name  string
	Score int
	Hand  []int
}

// latestMoves is how many moves a Match shows.
const latestMoves = 10

// Move is the event of a Match.
type Move struct {
	Seat int
	Text string
}

// Check rejects a move from a seat that does not exist.
func (m Move) Check(*Match, savepoint.Meta) error {
	if m.Seat < 0 || m.Seat > 3 {
		return errors.New("no such seat")
	}
	return nil
}

// Apply makes the move.
func (m Move) Apply(s *Match, _ savepoint.Meta) error {
	seat := &s.Seats[m.Seat]
	seat.Score += len(m.Text) % 7
	if seat.Hand = append(seat.Hand, len(m.Text)); len(seat.Hand) > 8 {
		seat.Hand = append(seat.Hand[:0], seat.Hand[1:]...)
	}
	if s.Latest = append(s.Latest, m.Text); len(s.Latest) > latestMoves {
		s.Latest = append(s.Latest[:0], s.Latest[1:]...)
	}
	return nil
}

// Kind returns the kind of a Match.
func Kind() savepoint.Kind[Match] {
	return savepoint.Kind[Match]{Name: "match", Events: savepoint.Events[Match]{"move": Move{}}}
}

// initialMoves returns the number of moves in a Match when the load begins.
func initialMoves(game int) int { return 70 + game%60 }

// NewMove returns a random move of 200 to 500 bytes, made of words like those in a game's messages.
func NewMove(random *rand.Rand) Move {
	words := [...]string{"general", "advisor", "elephant", "chariot", "horse", "cannon", "soldier", "red", "black", "plays", "declares", "takes", "pile", "round", "turn", "wins"}
	text := make([]byte, 0, 520)
	for n := 200 + random.IntN(300); len(text) < n; {
		text = append(append(text, words[random.IntN(len(words))]...), ' ', byte('0'+random.IntN(10)), byte('a'+random.IntN(26)), ' ')
	}
	return Move{Seat: random.IntN(4), Text: string(text)}
}
