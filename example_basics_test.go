package savepoint_test

import (
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
)

// Under Versioned, each Save is a numbered revision.
func ExampleStrategy() {
	kind := gameKind()
	kind.Strategy = savepoint.Versioned
	ctx, db, games := inMemory(kind)
	defer db.Close()

	for _, card := range []string{"7H", "9H"} {
		_, err := games.Save(ctx, "g-1", Game{Phase: "turn", Table: []string{card}})
		must(err)
	}
	first, err := games.At(ctx, "g-1", savepoint.AtRevision(1))
	must(err)
	fmt.Println(first.Value.Table)
	// Output: [7H]
}

// A game returns to the state that it had at a certain time.
func ExampleAtTime() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	when := time.Now()
	time.Sleep(20 * time.Millisecond)
	playGame(games, "g-1", "TH")

	then, err := games.At(ctx, "g-1", savepoint.AtTime(when)) // only reads
	must(err)
	fmt.Println(then.Value.Table)

	rep, err := games.Recover(ctx, "g-1", savepoint.RecoverOptions{
		To:     savepoint.AtTime(when),
		Reason: "ticket 4711",
	})
	must(err)
	fmt.Println("record", rep.Restored, "restores the state after record", rep.Seq)
	// Output:
	// [7H 9H]
	// record 4 restores the state after record 2
}

// The games that were played last are loaded before their players return.
func ExampleStore_Warm() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H")

	var ids []string
	for head, err := range games.List(ctx, savepoint.ListOptions{Newest: true, Limit: 1000}) {
		must(err)
		ids = append(ids, head.ID)
	}
	must(games.Warm(ctx, ids...))
	fmt.Println(ids)
	// Output: [g-1]
}

// A game has counters of its own while it is in memory.
func ExampleStore_MachineStats() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")

	one, cached, err := games.MachineStats(ctx, "g-1")
	must(err)
	if cached {
		fmt.Println(one.Writes.Count, "writes,", one.Refused, "refused")
	}
	// Output: 2 writes, 0 refused
}
