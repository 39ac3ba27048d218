package savepoint_test

import (
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
)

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
