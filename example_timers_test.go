package savepoint_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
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
	kind.Final, kind.FinalAsStored = []string{"over"}, true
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

// The server stops right after a move and is down for five minutes. The next player still gets a
// full turn of 30 seconds.
func ExampleDB_Downtime() {
	dir, err := os.MkdirTemp("", "games")
	must(err)
	defer os.RemoveAll(dir)
	start := func(now time.Time) (*savepoint.DB, *savepoint.Store[Game]) {
		db, err := savepoint.Open(filepath.Join(dir, "games.db"), &savepoint.Options{Now: func() time.Time { return now }})
		must(err)
		kind := gameKind()
		kind.Timer = func(s *savepoint.State[Game]) (time.Time, savepoint.Event[Game]) {
			return s.Updated.Add(30*time.Second + db.Downtime(s.Updated)), Played{Seat: s.Value.Turn, Card: "pass"}
		}
		games, err := savepoint.Register(db, kind)
		must(err)
		return db, games // A server also calls games.RunTimers.
	}

	noon := time.Date(2030, 1, 7, 12, 0, 0, 0, time.UTC)
	db, games := start(noon)
	playGame(games, "g-1", "7H")
	must(db.Close())

	db, _ = start(noon.Add(5 * time.Minute))
	defer db.Close()
	down := db.Downtime(noon)
	fmt.Println("down for", down)
	fmt.Println("the turn ends at", noon.Add(30*time.Second+down).Format(time.TimeOnly))
	// Output:
	// down for 5m0s
	// the turn ends at 12:05:30
}
