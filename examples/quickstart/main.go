// Quickstart plays one move of a card game each time it is run, and keeps the game in a file.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/liap-tui/savepoint"
)

type Game struct { // the state: any struct of exported fields
	Turn  int
	Table []string
}

type Played struct { // an event: one thing that can happen
	Seat int
	Card string
}

func (e Played) Apply(g *Game, _ savepoint.Meta) error { // what it does
	g.Table, g.Turn = append(g.Table, e.Card), (g.Turn+1)%2
	return nil
}

func main() {
	ctx := context.Background()
	opts, err := savepoint.FromEnv(nil) // settings such as BACKUP_URL
	must(err)
	db, err := savepoint.Open("cards.db", opts)
	must(err)
	games, err := savepoint.Register(db, savepoint.Kind[Game]{
		Name:     "cards",
		Events:   savepoint.Events[Game]{"played": Played{}},
		Recorded: true, // Replays survive changed rules.
	})
	must(err)
	game, err := games.Load(ctx, "game-1")
	if !errors.Is(err, savepoint.ErrNotFound) { // The first event creates the game.
		must(err)
	}
	card := fmt.Sprintf("card %d", len(game.Value.Table)+1)
	_, err = games.Append(ctx, "game-1", Played{game.Value.Turn, card})
	must(err) // The move is on disk: kill the process whenever you like.
	fmt.Printf("played %s on %v\n", card, game.Value.Table)
	must(db.Close())
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
