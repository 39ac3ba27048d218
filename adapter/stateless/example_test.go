package stateless_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
)

const (
	triggerCallDialed    = "CallDialed"
	triggerCallConnected = "CallConnected"
	triggerLeftMessage   = "LeftMessage"

	stateOffHook   = "OffHook"
	stateRinging   = "Ringing"
	stateConnected = "Connected"
)

// This is the phone call from the library's README. It continues after a restart.
func Example() {
	dir, err := os.MkdirTemp("", "calls")
	must(err)
	defer os.RemoveAll(dir)

	for _, trigger := range []string{triggerCallDialed, triggerCallConnected} {
		// Each iteration stands for one run of the application.
		db, err := savepoint.Open(filepath.Join(dir, "calls.db"), nil)
		must(err)
		calls, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, stateOffHook)
		must(err)
		phoneCall := calls.Machine("call-1") // was: stateless.NewStateMachine(stateOffHook)

		phoneCall.Configure(stateOffHook).Permit(triggerCallDialed, stateRinging)
		phoneCall.Configure(stateRinging).
			OnEntryFrom(triggerCallDialed, func(_ context.Context, args ...any) error {
				fmt.Printf("placed for %s\n", args[0])
				return nil
			}).
			Permit(triggerCallConnected, stateConnected)
		phoneCall.Configure(stateConnected).
			OnEntry(func(context.Context, ...any) error {
				fmt.Println("call started")
				return nil
			}).
			Permit(triggerLeftMessage, stateOffHook)

		fmt.Println("the state is", phoneCall.MustState())
		must(phoneCall.Fire(trigger, "qmuntal")) // on disk before the entry action runs
		fmt.Println("the state is", phoneCall.MustState())
		must(db.Close()) // or a crash
	}

	// Output:
	// the state is OffHook
	// placed for qmuntal
	// the state is Ringing
	// the state is Ringing
	// call started
	// the state is Connected
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// If a crash prevents an entry action from running, it does not run later. Work that must not be
// missed should read the change feed instead, which delivers each transition at least once, even
// after a crash.
func Example_actionsThatMustRun() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	calls, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, stateOffHook)
	must(err)
	phoneCall := calls.Machine("call-1")
	phoneCall.Configure(stateOffHook).Permit(triggerCallDialed, stateRinging)
	must(phoneCall.Fire(triggerCallDialed, "qmuntal"))

	pos, err := db.FeedPos(ctx, "bills") // where the previous run stopped
	must(err)
	for r, err := range db.Feed(ctx, pos) {
		must(err)
		if f, ok := r.Event.(stateless.Fired); ok && f.To == stateRinging {
			fmt.Printf("bill %s for a call to %s\n", r.ID, f.Args[0])
		}
		must(db.SaveFeedPos(ctx, "bills", r.Pos))
		break // a real application keeps looping: the feed waits for new records
	}

	// Output:
	// bill call-1 for a call to qmuntal
}
