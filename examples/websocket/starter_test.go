package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"reflect"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
)

// TestKind_Replays plays a game, and checks that its events always replay to the same states.
func TestKind_Replays(t *testing.T) {
	type step struct {
		player string
		event  savepoint.Event[Game]
	}
	steps := []step{{"player0", Opened{Seconds: 30}}}
	for seat := range maxSeats {
		player := fmt.Sprint("player", seat)
		steps = append(steps, step{player, Joined{Name: player}})
	}
	steps = append(steps,
		step{"player0", Started{}},
		// Add your moves here.
		step{"", TimedOut{}},
	)

	// Exercise insists on every event of the kind. Remove this filter once the steps have them all.
	k, played := kind(nil), map[reflect.Type]bool{}
	for _, s := range steps {
		played[reflect.TypeOf(s.event)] = true
	}
	maps.DeleteFunc(k.Events, func(_ string, e savepoint.Event[Game]) bool { return !played[reflect.TypeOf(e)] })

	savepointtest.Exercise(t, k, func(ctx context.Context, games *savepoint.Store[Game], id string) error {
		for _, s := range steps {
			if _, err := games.Append(ctx, id, s.event, savepoint.By(s.player)); err != nil {
				return err
			}
		}
		return nil
	})
}

// TestKind_Golden checks that the types can still read what your releases have stored.
func TestKind_Golden(t *testing.T) {
	if _, err := os.Stat("testdata/savepoint"); err != nil && os.Getenv(savepointtest.UpdateVariable) == "" {
		t.Skip("at your first release, run SAVEPOINT_UPDATE=1 go test, and commit testdata")
	}
	savepointtest.Golden(t, kind(nil))
}
