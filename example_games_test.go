package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
)

// A player who does not play in time passes. The timer survives a restart without further code.
func ExampleStore_RunTimers() {
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	kind := gameKind()
	kind.Timer = func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
		if s.Phase == "over" {
			return time.Time{}, nil // no timer
		}
		turn := 20*time.Millisecond + db.Downtime(s.Updated) // The clock stops while the server is down.
		return s.Updated.Add(turn), Played{Seat: s.Value.Turn, Card: "pass"}
	}
	games, err := savepoint.Register(db, kind)
	must(err)
	ctx := context.Background()
	go games.RunTimers(ctx)
	playGame(games, "g-1", "7H")
	for move, err := range games.Watch(ctx, "g-1", 0) {
		must(err)
		if fmt.Println(move.Event, "by", move.Origin); move.Seq == 2 {
			break
		}
	}
	// Output:
	// {0 7H} by user
	// {1 pass} by timeout
}

// An idle game ends automatically.
func ExampleStore_RunTimers_idle() {
	kind := gameKind()
	kind.Final = []string{"over"}
	kind.Timer = func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
		return s.Updated.Add(20 * time.Millisecond), Ended{} // a week, for people
	}
	ctx, db, games := inMemory(kind)
	defer db.Close()
	go games.RunTimers(ctx)
	playGame(games, "g-1", "7H")
	for move, err := range games.Watch(ctx, "g-1", 1) {
		fmt.Println(move.Name, err)
		break
	}
	// Output: ended <nil>
}

// A Deck holds the cards that have not been dealt.
type Deck struct{ Cards []int }

// Shuffled puts the cards in a random order.
type Shuffled struct{}

func (Shuffled) Apply(d *Deck, meta savepoint.Meta) error {
	d.Cards = meta.Rand().Perm(52)
	return nil
}

// This example shuffles a deck. The order is unpredictable, but every replay produces the same one,
// even after a restart.
func ExampleMeta_Rand() {
	ctx, db, decks := inMemory(savepoint.Kind[Deck]{Name: "deck", Events: savepoint.Events[Deck]{"shuffled": Shuffled{}}})
	defer db.Close()
	shuffle := func() []int {
		_, err := decks.Append(ctx, "d-1", Shuffled{})
		must(err)
		deck, err := decks.Load(ctx, "d-1")
		must(err)
		return deck.Value.Cards
	}
	first, second := shuffle(), shuffle()
	replayed, err := decks.At(ctx, "d-1", savepoint.AtSeq(1))
	fmt.Println(slices.Equal(first, second), slices.Equal(first, replayed.Value.Cards), err)
	// Output: false true <nil>
}

// A player undoes her move. The game's rules decide who may do that, and the callback has the state
// to check them.
func ExampleBeforeLast() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH") // seats 0, 1 and 0
	for _, seat := range []int{1, 0, 1} {
		_, err := games.Update(ctx, "g-1", func(g *savepoint.Machine[Game]) error {
			if g.State().Turn == seat {
				return errors.New("the last move was not yours")
			}
			return g.RevertTo(savepoint.BeforeLast())
		})
		game, _ := games.Load(ctx, "g-1")
		fmt.Println(game.Value.Table, "refused:", errors.Is(err, savepoint.ErrRefused))
	}
	// Output:
	// [7H 9H TH] refused: true
	// [7H 9H] refused: false
	// [7H] refused: false
}

// Two moves are undone and then redone.
func ExampleBeforeUndo() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	undo, redo := savepoint.BeforeLast(), savepoint.BeforeUndo()
	for _, to := range []savepoint.Point{undo, undo, redo, redo} {
		_, err := games.Update(ctx, "g-1", func(g *savepoint.Machine[Game]) error { return g.RevertTo(to) })
		must(err)
		game, _ := games.Load(ctx, "g-1")
		fmt.Println(game.Value.Table)
	}
	// Output:
	// [7H 9H]
	// [7H]
	// [7H 9H]
	// [7H 9H TH]
}

// inMemory opens a database in memory and registers a kind.
func inMemory[S any](kind savepoint.Kind[S]) (context.Context, *savepoint.DB, *savepoint.Store[S]) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	store, err := savepoint.Register(db, kind)
	must(err)
	return context.Background(), db, store
}
