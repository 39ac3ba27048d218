package project_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project"
)

// Rolled wins the game with a six, so only Apply knows whether there is a winner.
type Rolled struct{ Face int }

func (e Rolled) Apply(g *Game, m savepoint.Meta) error {
	if e.Face == 6 {
		g.Winner = m.Actor
	}
	return nil
}

// winnerAt reads the winner of a game after a record, if the record can change it.
func winnerAt(ctx context.Context, games *savepoint.Store[Game], r savepoint.AnyRecord) (player string, ok bool, err error) {
	if r.To != "over" {
		return "", r.From == "over", nil
	}
	game, err := games.At(ctx, r.ID, savepoint.AtSeq(r.Seq))
	switch {
	case errors.Is(err, savepoint.ErrNotFound): // A deleted or purged game keeps its result.
		return "", false, nil
	case errors.Is(err, savepoint.ErrNoPoint): // A rule has changed. A later record has the stored result.
		log.Print("skipping a record: ", err)
		return "", false, nil
	}
	return game.Value.Winner, err == nil, err
}

// If no event names the winner, the handler reads the state.
func ExampleRun_winnerFromState() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	games := must(savepoint.Register(db, savepoint.Kind[Game]{
		Name: "game", Events: savepoint.Events[Game]{"rolled": Rolled{}}, Final: []string{"over"},
		Phase: func(g *Game) string {
			if g.Winner == "" {
				return "playing"
			}
			return "over"
		},
	}))
	must(games.Append(ctx, "g1", Rolled{6}, savepoint.By("ann")))
	must(games.Delete(ctx, "g1"))
	must(games.Append(ctx, "g2", Rolled{2}, savepoint.By("ann")))
	must(games.Append(ctx, "g2", Rolled{6}, savepoint.By("bob")))
	last := must(games.Update(ctx, "g2", func(m *savepoint.Machine[Game]) error { return m.RevertTo(savepoint.BeforeLast()) }))

	err := project.Run(ctx, db, "winners", func(ctx context.Context, records []savepoint.AnyRecord) error {
		for _, r := range records {
			player, ok, err := winnerAt(ctx, games, r)
			if err != nil {
				return err
			}
			if ok {
				fmt.Printf("%s: %q\n", r.ID, player)
			}
			if r.Pos == last.Pos {
				stop()
			}
		}
		return nil
	}, nil)
	fmt.Println(err)
	// Output:
	// g1: "ann"
	// g2: "bob"
	// g2: ""
	// project "winners": context canceled
}
