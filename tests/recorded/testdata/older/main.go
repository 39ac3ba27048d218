// Older is the dice game for a release of the library without Kind.Recorded. "older roll FILE" makes
// one move and prints the resulting state. Other arguments go to the command-line tool.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

type dice struct {
	Seats  []string
	Scores map[string]int
	Last   string
	Banner string
	Rolls  []int
}

type joined struct{ Name string }

type rolled struct{ Seat int }

func (e joined) Apply(g *dice, _ savepoint.Meta) error {
	g.Seats = append(g.Seats, e.Name)
	g.Scores[e.Name] = 0
	return nil
}

func (e rolled) Apply(g *dice, m savepoint.Meta) error {
	die := 1 + m.Rand().IntN(6)
	g.Last = g.Seats[e.Seat]
	g.Rolls = append(g.Rolls, die)
	g.Scores[g.Last] += die
	return nil
}

var kind = savepoint.Kind[dice]{
	Name:    "dice",
	Version: savepoint.V(1, 0, 0),
	Events:  savepoint.Events[dice]{"joined": joined{}, "rolled": rolled{}},
	New:     func() dice { return dice{Scores: map[string]int{}} },
}

func main() {
	if os.Args[1] != "roll" {
		cli.Main(cli.Kind(kind))
	}
	if err := roll(context.Background(), os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func roll(ctx context.Context, path string) error {
	db, err := savepoint.Open(path, nil)
	if err != nil {
		return err
	}
	defer db.Close()
	games, err := savepoint.Register(db, kind)
	if errors.Is(err, savepoint.ErrNewer) {
		return errors.New("the kind is refused as newer")
	} else if err != nil {
		return err
	}
	var move savepoint.Event[dice] = rolled{}
	if _, err := games.Load(ctx, "g"); errors.Is(err, savepoint.ErrNotFound) {
		move = joined{"Odile"}
	}
	if _, err := games.Append(ctx, "g", move); err != nil {
		return err
	}
	st, err := games.Load(ctx, "g")
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(map[uint64]dice{st.Seq: st.Value})
}
