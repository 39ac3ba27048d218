package game

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// Next returns the next event at a table of four bots: the server's move if one is due, and
// otherwise the move of the bot whose turn it is. It returns nil when the game is over. The same
// game and the same state of r produce the same event. Check allows every event it returns.
func Next(g *Game, r *rand.Rand) Event {
	if e := Server(g, r); e != nil {
		return e
	}
	if g.Phase == Waiting {
		return Joined{Seat: g.FreeSeat(), Name: g.botName()}
	}
	return Bot(g, g.ToMove, r)
}

// Server returns the server's next move in g, or nil if the game is waiting for a player or is
// over. Only a deal draws from r.
func Server(g *Game, r *rand.Rand) Event {
	switch g.Phase {
	case Waiting:
		if g.FreeSeat() == NoSeat {
			return Started{}
		}
	case Preparation:
		if !g.dealt() {
			return Deal(g, r)
		}
	case RoundStart:
		return RoundStarted{Starter: g.Starter}
	case TurnResults:
		return g.turnScored()
	case Scoring:
		return g.roundScored()
	}
	return nil
}

// Bot returns the move of a bot on the given seat, or nil if it is not that seat's move. It does
// not use what Seen hides from the seat.
func Bot(g *Game, seat int, r *rand.Rand) Event {
	if seat == NoSeat || seat != g.ToMove {
		return nil
	}
	b := newBot(g, seat, r)
	switch g.Phase {
	case Preparation:
		if b.wantsRedeal() {
			return RedealAsked{Seat: seat}
		}
		return RedealDeclined{Seat: seat}
	case Declaration:
		return Declared{Seat: seat, Piles: b.declare()}
	case Turn:
		if len(g.Plays) == 0 {
			return Played{Seat: seat, Pieces: slices.Clone(b.lead())}
		}
		return Played{Seat: seat, Pieces: slices.Clone(b.follow())}
	}
	return nil
}

// botName returns the first unused name of "Bot 1", "Bot 2", and so on.
func (g *Game) botName() string {
	for n := 1; ; n++ {
		name := fmt.Sprintf("Bot %d", n)
		if !slices.ContainsFunc(g.Players[:], func(p Player) bool { return p.Name == name }) {
			return name
		}
	}
}

// bot holds what one seat knows about the game while it decides. It computes with integers, in
// thousandths, so that it makes the same decisions on every computer.
type bot struct {
	g      *Game
	r      *rand.Rand
	seat   int
	hand   []Piece // strongest first
	unseen counts  // the pieces in the others' hands
	rivals []Set   // the sets that the unseen pieces can form; filled on first use
}

func newBot(g *Game, seat int, r *rand.Rand) *bot {
	b := &bot{g: g, r: r, seat: seat, hand: g.Players[seat].Hand}
	for p := BlackSoldier; p <= RedGeneral; p++ {
		b.unseen[p] = p.Copies()
	}
	see := func(pieces []Piece) {
		for _, p := range pieces {
			b.unseen[p]--
		}
	}
	see(b.hand)
	for _, play := range g.Plays {
		see(play.Pieces)
	}
	for i := range g.Players {
		see(g.Players[i].Taken)
	}
	return b
}

// missingPiles returns the number of piles still missing, which is negative if there are too many.
func (b *bot) missingPiles() int { return b.g.Players[b.seat].Declared - b.g.Players[b.seat].Piles }

// wantsRedeal asks for a redeal two times out of three, but keeps a hand with strong sets.
func (b *bot) wantsRedeal() bool { return b.estimate() < 3000 && b.r.IntN(3) > 0 }

// declare adds some noise to the estimate, and rounds it to a number that the rules allow.
func (b *bot) declare() int {
	want := (b.estimate() + b.r.IntN(600) + 200) / 1000
	allowed := b.g.Allowed(b.seat)
	best := allowed[0]
	for _, n := range allowed {
		if abs(n-want) < abs(best-want) {
			best = n
		}
	}
	return best
}

// estimate returns how many piles the hand is likely to take, in thousandths. It adds up the best
// set by chance and size, then the best set of the remaining pieces, and so on. Sets of several
// pieces count in full only for the starter.
func (b *bot) estimate() int {
	lead := 350
	switch {
	case b.g.Starter == b.seat:
		lead = 1000
	case b.hand[0] >= RedAdvisor:
		lead = 750
	}
	sum := 0
	for hand := b.hand; len(hand) > 0; {
		var best []Piece
		worth := 0
		for _, set := range Sets(hand) {
			w := b.chance(set) * len(set)
			if len(set) > 1 {
				w = w * lead / 1000
			}
			if w > worth {
				best, worth = set, w
			}
		}
		if worth < 300 {
			break
		}
		sum += worth
		hand = without(hand, best)
	}
	return min(sum, HandSize*1000)
}

// holdPercent is the chance, by set size, that a led set wins although one unseen set beats it. The
// larger that set, the less likely it is that a single hand holds it.
var holdPercent = [MaxSet + 1]int{0, 78, 82, 88, 92, 95, 97}

// chance returns the probability that set wins when led, in thousandths.
func (b *bot) chance(set []Piece) int {
	mine := Recognise(set)
	rivals := 0
	if mine.Type == Single {
		for p := set[0] + 1; p <= RedGeneral; p++ {
			rivals += b.unseen[p]
		}
	} else {
		if b.rivals == nil {
			for _, other := range b.unseen.sets() {
				b.rivals = append(b.rivals, Recognise(other))
			}
		}
		for _, s := range b.rivals {
			if s.Type == mine.Type && s.Points > mine.Points {
				rivals++
			}
		}
	}
	chance := 1000
	for range rivals {
		chance = chance * holdPercent[len(set)] / 100
	}
	return chance
}

// lead plays the set that is expected to win the most of the piles still needed, or else the
// weakest piece.
func (b *bot) lead() []Piece {
	need := b.missingPiles()
	weakest := b.hand[len(b.hand)-1:]
	if b.blunder() {
		sets := Sets(b.hand)
		return sets[b.r.IntN(len(sets))]
	}
	if need <= 0 {
		return weakest
	}
	best, worth := weakest, 0
	for _, set := range Sets(b.hand) {
		c := b.chance(set)
		if len(set) > need || c < 400 {
			continue
		}
		if w := c * len(set); w > worth {
			best, worth = set, w
		}
	}
	return best
}

// follow wins the turn if the bot wants its piles and is able to. Otherwise it discards weak pieces
// while it still needs piles, and strong pieces once it does not.
func (b *bot) follow() []Piece {
	var plays [][]Piece
	for _, p := range b.g.Plays {
		plays = append(plays, p.Pieces)
	}
	n := len(plays[0])
	wins := func(pieces []Piece) bool { return Winner(append(plays[:len(plays):len(plays)], pieces)) == len(plays) }
	if b.blunder() {
		return b.pick(n)
	}
	if b.missingPiles() >= n {
		if set := b.beat(n, wins); set != nil {
			return set
		}
		return b.hand[len(b.hand)-n:]
	}
	if b.missingPiles() > 0 {
		return b.lose(b.reversed(), n, wins)
	}
	return b.lose(b.hand, n, wins)
}

// beat returns a set of n pieces that takes the turn, or nil if the hand has none. It picks the
// weakest such set if the bot plays last, and the strongest otherwise.
func (b *bot) beat(n int, wins func([]Piece) bool) []Piece {
	var found []Piece
	for _, set := range Sets(b.hand) {
		if len(set) == n && wins(set) {
			found = set
			if len(b.g.Plays) == Seats-1 {
				break
			}
		}
	}
	return found
}

// lose returns n pieces that do not take the turn, preferring those that come early in order. If
// every choice it tries wins, it returns the last one.
func (b *bot) lose(order []Piece, n int, wins func([]Piece) bool) []Piece {
	var choice []Piece
	for i := 0; i+n <= len(order); i++ {
		if choice = order[i : i+n]; !wins(choice) {
			return choice
		}
	}
	for i := n; i < len(order); i++ {
		if choice = append(slices.Clone(order[:n-1]), order[i]); !wins(choice) {
			return choice
		}
	}
	return choice
}

// pick returns any n pieces of the hand.
func (b *bot) pick(n int) []Piece {
	hand := slices.Clone(b.hand)
	b.r.Shuffle(len(hand), func(i, j int) { hand[i], hand[j] = hand[j], hand[i] })
	return hand[:n]
}

// blunder returns true at random, once in 25 calls on average, so that tables play differently.
func (b *bot) blunder() bool { return b.r.IntN(25) == 0 }

func (b *bot) reversed() []Piece {
	hand := slices.Clone(b.hand)
	slices.Reverse(hand)
	return hand
}

func abs(n int) int { return max(n, -n) }
