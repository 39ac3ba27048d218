package looplab_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/looplab/fsm"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/looplab"
)

// This is the door from the library's README. It stays open across a restart.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "doors")
	must(err)
	defer os.RemoveAll(dir)

	for _, event := range []string{"open", "close"} {
		// Each iteration stands for one run of the application.
		db, err := savepoint.Open(filepath.Join(dir, "doors.db"), nil)
		must(err)
		doors, err := looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door"}, "closed")
		must(err)
		door, err := doors.FSM(ctx, "heaven", // was: fsm.NewFSM("closed",
			fsm.Events{
				{Name: "open", Src: []string{"closed"}, Dst: "open"},
				{Name: "close", Src: []string{"open"}, Dst: "closed"},
			},
			fsm.Callbacks{
				"enter_state": func(_ context.Context, e *fsm.Event) { fmt.Println("the door to heaven is now", e.Dst) },
			},
		)
		must(err)

		fmt.Println("found it", door.Current())
		must(door.Event(ctx, event)) // on disk before enter_state runs
		must(db.Close())             // or a crash
	}

	// Output:
	// found it closed
	// the door to heaven is now open
	// found it open
	// the door to heaven is now closed
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
