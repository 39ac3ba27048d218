// Package cards has the rules of the card game that the scenario "ordinary" plays. They do not
// depend on savepoint, so that the hand-written servers run the same code.
package cards

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// Length is the number of events of a game: the deal, and then the moves.
	Length = 48
	// Seats is the number of players of a game.
	Seats = 4

	deckSize = 56
	handSize = 12
)

// The phases of a game.
const (
	Open    = "open" // until the second card is played
	Playing = "playing"
	Over    = "over"
)

var suits = []string{"clubs", "hearts", "spades", "diamonds"}

// A Game takes 1.3 KB in msgpack after the deal, and about 3 KB at its end.
type Game struct {
	Seats    []Seat
	Deck     []Card
	Played   []Play
	Taken    map[string]int
	Deadline time.Time
}

// A Seat is one player's part of a game.
type Seat struct {
	Player, Name  string
	Score, Missed int
	Hand          []Card
}

// A Card is in the deck, in a hand, or played.
type Card struct {
	Suit string
	Rank int
}

// A Play is a card that was played.
type Play struct {
	Seat, Points int
	Card         Card
	At           time.Time
}

// A Move deals if it has Players, is a missed turn if Missed is set, and otherwise plays a card.
type Move struct {
	Players []string      `msgpack:",omitempty"`
	Missed  bool          `msgpack:",omitempty"`
	Pick    int           // selects the card, or the order of the deck
	Limit   time.Duration // for the next turn
}

// Timeout returns the move that a server makes at a game's Deadline.
func Timeout() Move { return Move{Missed: true, Limit: time.Hour} }

// Phase returns Open, Playing or Over.
func (g *Game) Phase() string {
	switch n := len(g.Played); {
	case n >= Length-1:
		return Over
	case n < 2:
		return Open
	}
	return Playing
}

// Labels returns the players.
func (g *Game) Labels() []string {
	labels := make([]string, len(g.Seats))
	for i := range g.Seats {
		labels[i] = g.Seats[i].Player
	}
	return labels
}

// Check returns an error if the move is not allowed.
func (g *Game) Check(m *Move) error {
	deals := m.Players != nil
	dealt := g.Seats != nil
	switch {
	case g.Phase() == Over:
		return errors.New("the game is over")
	case deals && dealt:
		return errors.New("the cards are already dealt")
	case !deals && !dealt:
		return errors.New("the cards are not dealt yet")
	}
	return nil
}

// Apply makes a move that Check has allowed.
func (g *Game) Apply(m *Move, now time.Time) {
	g.Deadline = now.Add(m.Limit)
	turn := len(g.Played) % Seats
	switch {
	case m.Players != nil:
		g.deal(m.Players, uint64(m.Pick))
	case m.Missed:
		g.Seats[turn].Missed++
	default:
		g.play(turn, m.Pick, now)
	}
}

func (g *Game) deal(players []string, seed uint64) {
	var deck []Card
	for _, n := range rand.New(rand.NewPCG(seed, 1)).Perm(deckSize) {
		deck = append(deck, Card{Suit: suits[n%len(suits)], Rank: n / len(suits)})
	}
	for _, player := range players {
		rest := len(deck) - handSize
		g.Seats = append(g.Seats, Seat{Player: player, Name: "Guest " + player, Hand: slices.Clone(deck[rest:])})
		deck = deck[:rest]
	}
	g.Deck = slices.Clone(deck)
	g.Taken = map[string]int{}
}

func (g *Game) play(turn, pick int, now time.Time) {
	seat := &g.Seats[turn]
	i := pick % len(seat.Hand)
	card := seat.Hand[i]
	seat.Hand = slices.Delete(seat.Hand, i, i+1)
	seat.Score += card.Rank
	g.Played = append(g.Played, Play{Seat: turn, Points: card.Rank, Card: card, At: now})
	g.Taken[card.Suit]++
}

// A Table is what one player sees.
type Table struct {
	Hand   []Card
	Scores [Seats]int
	Trick  []Play
	Missed int // the turns that all players have missed
	Over   bool
}

// See returns the view of a seat, "0" to "3", in a game whose cards are dealt.
func See(g *Game, seat string) Table {
	trickStart := len(g.Played) / Seats * Seats
	t := Table{
		Hand:  slices.Clone(g.Seats[seat[0]-'0'].Hand),
		Trick: slices.Clone(g.Played[trickStart:]),
		Over:  g.Phase() == Over,
	}
	for i := range g.Seats {
		t.Scores[i] = g.Seats[i].Score
		t.Missed += g.Seats[i].Missed
	}
	return t
}
