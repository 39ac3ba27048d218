//go:build unix

package deploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
)

const (
	seats = 4
	deck  = 20
	suit  = 5 // cards
)

// A game is a trick-taking game that lasts for a number of rounds.
type game struct {
	Players []string
	Rounds  int // remaining, including the current one
	Hands   [seats][]int
	Leader  int
	Trick   []int
	Won     [seats]int
}

func (g *game) turn() int { return (g.Leader + len(g.Trick)) % seats }

func (g *game) deal(m savepoint.Meta) {
	for i, card := range m.Rand().Perm(deck) {
		g.Hands[i%seats] = append(g.Hands[i%seats], card)
	}
}

// nextMove returns a legal move.
func (g *game) nextMove() played { return played{g.Players[g.turn()], g.Hands[g.turn()][0]} }

type started struct {
	Players []string
	Rounds  int
}

func (e started) Apply(g *game, m savepoint.Meta) error {
	g.Players, g.Rounds = e.Players, e.Rounds
	g.deal(m)
	return nil
}

type played struct {
	Player string
	Card   int
}

func (e played) Check(g *game, _ savepoint.Meta) error {
	if g.Rounds == 0 || e.Player != g.Players[g.turn()] || !slices.Contains(g.Hands[g.turn()], e.Card) {
		return errors.New("illegal move")
	}
	return nil
}

func (e played) Apply(g *game, m savepoint.Meta) error {
	hand := &g.Hands[g.turn()]
	*hand = slices.DeleteFunc(*hand, func(card int) bool { return card == e.Card })
	if g.Trick = append(g.Trick, e.Card); len(g.Trick) < seats {
		return nil
	}
	best := 0
	for i, card := range g.Trick {
		if card/suit == g.Trick[0]/suit && card > g.Trick[best] {
			best = i
		}
	}
	g.Leader, g.Trick = (g.Leader+best)%seats, nil
	g.Won[g.Leader]++
	if len(*hand) == 0 {
		if g.Rounds--; g.Rounds > 0 {
			g.deal(m)
		}
	}
	return nil
}

// migrations is the number of migrations that the release in this process has.
var migrations uint16

// recordedVariable turns on Kind.Recorded, in the benchmark and in the servers that it starts.
const recordedVariable = "SAVEPOINT_DEPLOY_RECORDED"

// register registers the kind. Its turn timer is too long to fire during the benchmark.
func register(db *savepoint.DB) (*savepoint.Store[game], error) {
	var steps []savepoint.Migration
	for i := range migrations {
		steps = append(steps, savepoint.Migration{From: savepoint.V(i+1, 0, 0), To: savepoint.V(i+2, 0, 0),
			Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }})
	}
	return savepoint.Register(db, savepoint.Kind[game]{
		Name:       "tricks",
		Version:    savepoint.V(migrations+1, 0, 0),
		Migrations: steps,
		Unrecorded: os.Getenv(recordedVariable) == "",
		Events:     savepoint.Events[game]{"started": started{}, "played": played{}},
		Phase: func(g *game) string {
			if g.Rounds == 0 && g.Players != nil {
				return "over"
			}
			return "playing"
		},
		Final:         []string{"over"},
		FinalAsStored: true,
		Labels:        func(g *game) []string { return g.Players },
		Timer: func(s *savepoint.State[game]) (time.Time, savepoint.Event[game]) {
			return s.Updated.Add(24*time.Hour + db.Downtime(s.Updated)), s.Value.nextMove()
		},
	})
}

// playNext makes the next move of a game.
func playNext(m *savepoint.Machine[game]) error {
	g := m.State()
	return m.Append(g.nextMove())
}

func gameID(i int) string { return fmt.Sprintf("g%06d", i) }

// playerID returns the player at a seat of game i. Each player has about eight games.
func playerID(i, seat int) string { return fmt.Sprint("p", i/8*seats+seat) }

// createFile writes a file with the games of s.
func createFile(ctx context.Context, path string, s size) (err error) {
	db, err := savepoint.Open(path, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Shutdown(ctx)) }() // Close could time out on a busy host.
	store, err := register(db)
	if err != nil {
		return err
	}
	acks := make([]*savepoint.Ack, s.games)
	for i := range acks {
		start, moves := started{Rounds: 1}, deck
		if i%s.playShare == 0 {
			start.Rounds, moves = 1000, i/s.playShare%deck
		}
		for seat := range seats {
			start.Players = append(start.Players, playerID(i, seat))
		}
		acks[i] = store.GoUpdate(ctx, gameID(i), func(m *savepoint.Machine[game]) error {
			err := m.Append(start)
			for ; moves > 0 && err == nil; moves-- {
				err = playNext(m)
			}
			return err
		})
	}
	for _, ack := range acks {
		if _, err := ack.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}
