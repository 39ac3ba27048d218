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

func (e Played) Check(g *Game, _ savepoint.Meta) error { // the rules
	if e.Seat != g.Turn {
		return errors.New("it is not your turn")
	}
	return nil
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
		Name:   "cards",
		Events: savepoint.Events[Game]{"played": Played{}},
	})
	must(err)

	// Update locks the game, so no other move can come between the read and the append.
	var move Played
	_, err = games.Update(ctx, "game-1", func(m *savepoint.Machine[Game]) error {
		g := m.State()
		move = Played{Seat: g.Turn, Card: fmt.Sprint("card ", len(g.Table)+1)}
		return m.Append(move) // The first event creates the game.
	})
	must(err) // The move is on disk: kill the process whenever you like.

	game, err := games.Load(ctx, "game-1")
	must(err)
	fmt.Printf("played %s (table: %v)\n", move.Card, game.Value.Table)
	must(db.Close())
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
