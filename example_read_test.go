package savepoint_test

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
)

// View reads the latest state without copying it.
func ExampleStore_View() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	cards := 0
	must(games.View(ctx, "g-1", func(st *savepoint.State[Game]) error {
		cards = len(st.Value.Table) // the pointer must not be kept
		return nil
	}))
	fmt.Println(cards)
	// Output: 2
}

// Events lists what happened and who did it.
func ExampleStore_Events() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	_, err := games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"}, savepoint.By("ann"))
	must(err)
	_, err = games.Append(ctx, "g-1", Ended{}, savepoint.By("system"))
	must(err)
	for rec, err := range games.Events(ctx, "g-1", savepoint.EventRange{}) {
		must(err)
		switch e := rec.Event.(type) {
		case Played:
			fmt.Println(rec.Seq, rec.Actor, "played", e.Card)
		case Ended:
			fmt.Println(rec.Seq, rec.Actor, rec.From, "->", rec.To)
		}
	}
	// Output:
	// 1 ann played 7H
	// 2 system turn -> over
}

// At returns the state after each move.
func ExampleStore_At() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	for seq := range uint64(4) {
		st, err := games.At(ctx, "g-1", savepoint.AtSeq(seq))
		must(err)
		fmt.Println(seq, st.Value.Table)
	}
	// Output:
	// 0 []
	// 1 [7H]
	// 2 [7H 9H]
	// 3 [7H 9H TH]
}

// Query finds the records of all machines by actor.
func ExampleDB_Query() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	for i, actor := range []string{"ann", "bob", "ann"} {
		_, err := games.Append(ctx, fmt.Sprint("g-", i), Played{Seat: 0, Card: "7H"}, savepoint.By(actor))
		must(err)
	}
	page, err := db.Query(ctx, savepoint.Query{Actor: "ann", Newest: true})
	must(err)
	for _, rec := range page.Records {
		fmt.Println(rec.ID, rec.Event.(Played).Card)
	}
	// Output:
	// g-2 7H
	// g-0 7H
}

// A reader follows the records of all machines in order, and resumes where it stopped.
func ExampleDB_Feed() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	playGame(games, "g-2", "9H")
	pos, err := db.FeedPos(ctx, "statistics")
	must(err)
	for rec, err := range db.Feed(ctx, pos) { // Feed waits for more records, so the loop must break
		must(err)
		fmt.Println(rec.ID, rec.Name)
		must(db.SaveFeedPos(ctx, "statistics", rec.Pos))
		if rec.ID == "g-2" {
			break
		}
	}
	// Output:
	// g-1 played
	// g-2 played
}

// A client follows one game.
func ExampleStore_Watch() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	games.Go(ctx, "g-1", Ended{})
	for rec, err := range games.Watch(ctx, "g-1", 1) { // the records after 1, including future ones
		must(err)
		fmt.Println(rec.Seq, rec.Name)
		if rec.To == "over" {
			break
		}
	}
	// Output:
	// 2 played
	// 3 ended
}

// Room is a game that players enter until it begins.
type Room struct {
	Players []string
	Phase   string
}

// Enter brings a player into a room. The second one begins the game.
type Enter struct{ Player string }

// Apply implements savepoint.Event.
func (e Enter) Apply(r *Room, _ savepoint.Meta) error {
	r.Players, r.Phase = append(r.Players, e.Player), "open"
	if len(r.Players) > 1 {
		r.Phase = "playing"
	}
	return nil
}

// A lobby lists the open rooms, a player's games, and the games that have been idle for an hour.
func ExampleStore_List() {
	ctx, db, rooms := inMemory(savepoint.Kind[Room]{
		Name:   "room",
		Events: savepoint.Events[Room]{"enter": Enter{}},
		Phase:  func(r *Room) string { return r.Phase },
		Labels: func(r *Room) (labels []string) {
			for _, name := range r.Players {
				labels = append(labels, "player:"+name)
			}
			return labels
		},
	})
	defer db.Close()
	rooms.Append(ctx, "red", Enter{"ann"})
	rooms.Append(ctx, "red", Enter{"bob"})
	rooms.Append(ctx, "blue", Enter{"bob"})
	show := func(title string, o savepoint.ListOptions) {
		for head, err := range rooms.List(ctx, o) {
			must(err)
			fmt.Println(title, head.ID)
		}
	}
	show("open:", savepoint.ListOptions{Phase: "open", Limit: 20})
	show("ann plays in", savepoint.ListOptions{Label: "player:ann", Phase: "playing"})
	show("idle:", savepoint.ListOptions{Until: time.Now().Add(-time.Hour)})
	// Output:
	// open: blue
	// ann plays in red
}

// A player's games, the latest move first, in pages.
func ExampleStore_List_newest() {
	ctx, db, rooms := inMemory(savepoint.Kind[Room]{
		Name:   "room",
		Events: savepoint.Events[Room]{"enter": Enter{}},
		Labels: func(r *Room) []string { return []string{"player:" + r.Players[0]} },
	})
	defer db.Close()
	for _, id := range []string{"red", "green", "blue"} {
		_, err := rooms.Append(ctx, id, Enter{"ann"})
		must(err)
	}
	mine := savepoint.ListOptions{Label: "player:ann", Newest: true, Limit: 2}
	for page := 1; page <= 2; page++ {
		for head, err := range rooms.List(ctx, mine) {
			must(err)
			fmt.Println(page, head.ID)
			mine.Until, mine.After = head.Updated, head.ID // where the next page begins
		}
	}
	// Output:
	// 1 blue
	// 1 green
	// 2 red
}
