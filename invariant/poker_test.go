package invariant_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// poker is a simplified Texas hold'em.
type poker struct {
	Phase       string
	Players     []pokerPlayer
	Deck, Board []int
	Pot, Hands  int
}

type pokerPlayer struct {
	Name       string
	Chips, Bet int
	Cards      []int
}

func (g *poker) draw(n int) (cards []int) {
	cards, g.Deck = slices.Clone(g.Deck[:n]), g.Deck[n:]
	return cards
}

type sat struct {
	Name  string
	Chips int
}

func (e sat) Apply(g *poker, _ savepoint.Meta) error {
	g.Phase, g.Players = "seating", append(g.Players, pokerPlayer{Name: e.Name, Chips: e.Chips})
	return nil
}

type dealt struct{ Deck []int }

func (e dealt) Apply(g *poker, _ savepoint.Meta) error {
	g.Phase, g.Deck, g.Board, g.Hands = "betting", slices.Clone(e.Deck), nil, g.Hands+1
	for i := range g.Players {
		g.Players[i].Cards = g.draw(2)
	}
	return nil
}

type raised struct{ Seat, Chips int }

func (e raised) Apply(g *poker, _ savepoint.Meta) error {
	g.Players[e.Seat].Chips -= e.Chips
	g.Players[e.Seat].Bet += e.Chips
	return nil
}

// revealed collects the bets, discards Burn cards and adds Cards cards to the board.
type revealed struct{ Burn, Cards int }

func (e revealed) Apply(g *poker, _ savepoint.Meta) error {
	for i := range g.Players {
		g.Pot, g.Players[i].Bet = g.Pot+g.Players[i].Bet, 0
	}
	g.draw(e.Burn)
	g.Board = append(g.Board, g.draw(e.Cards)...)
	return nil
}

// paid gives the pot to a player. A nonzero Extra is a bug.
type paid struct{ Seat, Extra int }

func (e paid) Apply(g *poker, _ savepoint.Meta) error {
	g.Players[e.Seat].Chips += g.Pot + e.Extra
	g.Phase, g.Pot = "showdown", 0
	return nil
}

// pokerRoom describes the tables at which bots play.
type pokerRoom struct {
	seats []int // used in rotation
	burn  int   // cards discarded before each reveal
	extra int   // each player buys 1,000 chips, plus a random number up to extra
}

// games stores 60 games.
func (room pokerRoom) games(t testing.TB) (*savepoint.DB, *savepoint.Store[poker]) {
	db, games := openAt(t, savepoint.Memory, savepoint.Kind[poker]{
		Name:       "poker",
		Phase:      func(g *poker) string { return g.Phase },
		Events:     savepoint.Events[poker]{"sat": sat{}, "dealt": dealt{}, "raised": raised{}, "revealed": revealed{}, "paid": paid{}},
		Unrecorded: true,
	})
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 60 {
		id, n := fmt.Sprint("game-", i), room.seats[i%len(room.seats)]
		for seat := range n {
			name := fmt.Sprint("Bot ", seat+1)
			must(games.Append(t.Context(), id, sat{name, 1000 + r.IntN(room.extra+1)}, savepoint.By(name)))
		}
		var events []savepoint.Event[poker]
		for range 2 {
			events = append(events, dealt{r.Perm(52)})
			for _, cards := range []int{3, 1, 1} {
				for seat := range n {
					events = append(events, raised{seat, 1 + r.IntN(100)})
				}
				events = append(events, revealed{room.burn, cards})
			}
			events = append(events, paid{Seat: r.IntN(n)})
		}
		play(t, games, id, events...)
	}
	return db, games
}

func TestLearn_Poker(t *testing.T) {
	const money = "`Pot`, `Players.*.Bet` and `Players.*.Chips` "
	const scaled = money + "add up to 1000 times the length of `Players`"
	const cards = "`Board.*`, `Deck.*` and `Players.*.Cards.*` hold no value twice"
	for name, c := range map[string]struct {
		pokerRoom
		chips string
	}{
		"two to six seats":           {pokerRoom{seats: []int{2, 3, 4, 5, 6}}, scaled},
		"two sizes and burned cards": {pokerRoom{seats: []int{2, 6}, burn: 1}, scaled},
		"any buy-in":                 {pokerRoom{seats: []int{2, 3, 4}, burn: 1, extra: 500}, "except with 'sat', " + money + "keep their total"},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "any buy-in")
			db, games := c.games(t)
			rules := learn(t, db, "poker")
			first := core(rules)
			assert.Equal(t, c.chips, texts(rules)[0])
			assert.Subset(t, first, []string{c.chips, cards, "`Hands` and `Players.*.Cards` change only with 'dealt'"})
			assert.LessOrEqual(t, len(first), 7)
			assert.Equal(t, 1, strings.Count(rules.String(), money))
			assert.NotContains(t, rules.String(), "the total of", "a restatement of the chips rule")
			assert.NotContains(t, rules.String(), "Bot")

			deck := rand.New(rand.NewPCG(3, 4)).Perm(52)
			play(t, games, "people", sat{"Ann", 1000}, sat{"Bo", 1000 + c.extra}, dealt{deck})
			play(t, games, "game-1", paid{Extra: 15})
			deck[51] = deck[0]
			play(t, games, "twice", sat{"Ann", 1000}, sat{"Bo", 1000 + c.extra}, dealt{deck})
			found := map[string][]string{}
			for _, v := range check(t, rules, db) {
				found[v.ID] = append(found[v.ID], v.Rule)
			}
			require.Len(t, found, 2, found)
			assert.Contains(t, found["game-1"], c.chips)
			assert.Contains(t, found["twice"], cards)
		})
	}
}
