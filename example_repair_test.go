package savepoint_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// Scores is a game with a scoring bug: Won awarded only half of the points.
type Scores struct{ Gold int }

type Won struct{ Gold int }

var share = 2 // the bug; the correct value is 1

func (e Won) Apply(s *Scores, _ savepoint.Meta) error { s.Gold += e.Gold / share; return nil }

// A release had a bug in an Apply. The fixed release rebuilds the games from their events.
func ExampleStore_Rebuild() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, savepoint.Kind[Scores]{Name: "scores", Events: savepoint.Events[Scores]{"won": Won{}}})
	must(err)
	for _, id := range []string{"g-1", "g-2"} {
		for range 3 {
			_, err := games.Append(ctx, id, Won{Gold: 10})
			must(err)
		}
	}
	share = 1 // the fixed release starts
	for _, dry := range []bool{true, false} {
		for g, err := range games.List(ctx, savepoint.ListOptions{}) {
			must(err)
			rep, err := games.Rebuild(ctx, g.ID, savepoint.RebuildOptions{DryRun: dry, Reason: "half of the gold was missing"})
			must(err)
			fmt.Println(g.ID, rep.Differences, "record", rep.Rebuilt)
		}
	}
	// Output:
	// g-1 [Gold: 15 != 30] record 0
	// g-2 [Gold: 15 != 30] record 0
	// g-1 [Gold: 15 != 30] record 4
	// g-2 [Gold: 15 != 30] record 4
}

// A snapshot keeps a state under a name.
func ExampleStore_Snapshot() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	_, err := games.Snapshot(ctx, "g-1", savepoint.Tag("half time"))
	must(err)
	for info, err := range games.Snapshots(ctx, "g-1", savepoint.SnapshotRange{Tag: "half time"}) {
		must(err)
		fmt.Println(info.Seq, info.Phase)
	}
	// Output: 2 turn
}

// A game is rolled back to the point before a mistake. The later records stay in its history.
func ExampleStore_Recover() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	_, err := games.Mark(ctx, "g-1", 3, errors.New("the card was not dealt"))
	must(err)
	rep, err := games.Recover(ctx, "g-1", savepoint.RecoverOptions{To: savepoint.BeforeError(), Reason: "a card from nowhere"})
	must(err)
	fmt.Println(rep.Status == report.Restored, "to the state after move", rep.Seq)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(st.Value.Table)
	// Output:
	// true to the state after move 2
	// [7H 9H]
}

// A replay of all events is compared with what is stored.
func ExampleStore_Verify() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	rep, err := games.Verify(ctx, "g-1")
	must(err)
	fmt.Println(rep.OK(), rep.Events, "events")
	// Output: true 2 events
}

// RecoverAll rebuilds every machine, as a server does after a crash.
func ExampleDB_RecoverAll() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	playGame(games, "g-2", "9H")
	rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{})
	must(err)
	fmt.Println(rep.Machines, "machines,", rep.Healthy, "healthy,", len(rep.Failed), "failed")
	// Output: 2 machines, 2 healthy, 0 failed
}
