package protobuf_test

import (
	"context"
	"fmt"
	"log"

	"github.com/liap-tui/savepoint"
	_ "github.com/liap-tui/savepoint/protobuf"
	pb "github.com/liap-tui/savepoint/protobuf/internal/testpb"
)

type Game struct{ Pile []*pb.Card }

type Played struct{ Card *pb.Card }

func (e Played) Apply(g *Game, _ savepoint.Meta) error {
	g.Pile = append(g.Pile, e.Card)
	return nil
}

func Example() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, savepoint.Kind[Game]{
		Name:   "cards",
		Events: savepoint.Events[Game]{"played": Played{}},
	})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := games.Append(ctx, "game-1", Played{&pb.Card{Rank: 7, Suit: pb.Suit_HEARTS}}); err != nil {
		log.Fatal(err)
	}

	game, err := games.Load(ctx, "game-1")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(game.Value.Pile[0].GetRank(), game.Value.Pile[0].GetSuit())

	// This is what the savepoint command and the inspector show.
	for state, err := range db.States(ctx, "cards", "game-1", savepoint.Latest()) {
		fmt.Println(state.Value["Pile"], err)
	}
	// Output:
	// 7 HEARTS
	// [map[rank#1:7 suit#2:HEARTS#1]] <nil>
}
