package savepoint_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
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

// keptEngine is an engine that outlives its database, as a file does.
type keptEngine struct{ *memory.Engine }

func (keptEngine) Close() error { return nil }

// A new version must be rolled back, but its migration has no Down. Each game is restored to its
// state from before the migration.
func ExampleStore_Migrate_restore() {
	ctx := context.Background()
	file := &savepoint.Options{Engine: keptEngine{memory.New()}}
	db, err := savepoint.Open("games", file)
	must(err)
	old, err := savepoint.Register(db, gameKind())
	must(err)
	playGame(old, "g-1", "7H", "9H")
	playGame(old, "g-2", "7S")
	must(db.Close())

	k := gameKind() // the new version
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
	db, err = savepoint.Open("games", file)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, k)
	must(err)
	_, err = games.Migrate(ctx, savepoint.MigrateOptions{})
	must(err)
	_, err = games.Append(ctx, "g-2", Played{Seat: 1, Card: "TS"})
	must(err)

	back := savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, DryRun: true}
	rep, err := games.Migrate(ctx, back)
	must(err)
	for _, c := range rep.Changes {
		fmt.Println(c.ID, "back to record", c.Restored, "takes back", c.TakenBack)
	}
	var loss *savepoint.LossError
	if errors.As(errors.Join(rep.Failed...), &loss) {
		fmt.Println("left alone without TakeBack:", loss.ID)
	}
	back.DryRun, back.TakeBack = false, true
	rep, err = games.Migrate(ctx, back)
	must(err)
	fmt.Println(rep.Migrated, "games back in version", rep.To)
	// Output:
	// g-1 back to record 2 takes back 0
	// g-2 back to record 1 takes back 1
	// left alone without TakeBack: g-2
	// 2 games back in version 1.0.0
}
