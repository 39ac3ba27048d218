package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// Compact shortens a machine's log without changing its state.
func ExampleStore_Compact() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	rep, err := games.Compact(ctx, "g-1", savepoint.AtSeq(2)) // Options.Archive, if set, receives the records
	must(err)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(rep.Records, "records removed, the table is", st.Value.Table)
	// Output: 2 records removed, the table is [7H 9H TH]
}

// A deleted machine keeps its history; Purge would remove it.
func ExampleStore_Delete() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	_, err := games.Delete(ctx, "g-1")
	must(err)
	_, err = games.Load(ctx, "g-1")
	st, atErr := games.At(ctx, "g-1", savepoint.AtSeq(1))
	must(atErr)
	fmt.Println(errors.Is(err, savepoint.ErrDeleted), st.Value.Table)
	// Output: true [7H]
}

// When the last player leaves, the room is removed from the lobby and deleted in one transaction.
func ExampleMachine_Delete() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "room-1", "7H")
	playGame(games, "lobby", "room-1")
	must(db.Update(ctx, func(tx *savepoint.Tx) error {
		lobby, err := games.In(tx, "lobby")
		if err != nil {
			return err
		}
		room, err := games.In(tx, "room-1")
		if err != nil {
			return err
		}
		if err := lobby.Append(Ended{}); err != nil {
			return err
		}
		return room.Delete()
	}))
	for head, err := range games.List(ctx, savepoint.ListOptions{Deleted: true}) {
		fmt.Println(head.ID, head.Phase, head.Deleted, err)
	}
	// Output:
	// lobby over false <nil>
	// room-1 turn true <nil>
}

// A player leaves a game that is still running, and what he said is removed from its records.
func ExampleStore_Redact() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, document.Kind("game"))
	if err != nil {
		log.Fatal(err)
	}
	for _, who := range []string{"Ann", "Bob"} {
		if _, err := games.Save(ctx, "g-1", savepoint.Doc{"last": who}, savepoint.By(who)); err != nil {
			log.Fatal(err)
		}
	}
	page, err := games.Query(ctx, savepoint.Query{Actor: "Bob"})
	if err != nil {
		log.Fatal(err)
	}
	for _, found := range page.Records {
		err := games.Redact(ctx, found.ID, []uint64{found.Seq}, func(r *savepoint.Record[savepoint.Doc]) error {
			r.Event.(*savepoint.Replaced[savepoint.Doc]).State["last"] = "a player who left"
			r.Actor = ""
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	now, err := games.Load(ctx, "g-1")
	fmt.Println(now.Value, err)
	// Output: map[last:a player who left] <nil>
}

// Before you set RetentionPolicy.PurgeAfter, check what it would delete.
func ExampleDB_PreviewExpiry() {
	kind := gameKind()
	kind.Final = []string{"over"}
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, kind)
	must(err)
	ctx := context.Background()
	playGame(games, "in-play", "7H")
	_, err = games.Append(ctx, "finished", Ended{})
	must(err)
	time.Sleep(20 * time.Millisecond)

	rep, err := db.PreviewExpiry(ctx, time.Millisecond) // typically 90 * 24 * time.Hour
	must(err)
	for _, m := range rep.Machines {
		fmt.Println(m.ID, "would be purged:", m.Purged)
	}
	// Output: finished would be purged: true
}
