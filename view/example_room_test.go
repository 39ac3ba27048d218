package view_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/view"
)

// seenByAll returns the view of each player with a hand, and under "" the view of everyone else. It
// contains all hands, so never send it as a whole.
func seenByAll(r *Round, _ string) map[string]Seen {
	views := map[string]Seen{"": seen(r, "")}
	for player := range r.Hands {
		views[player] = seen(r, player)
	}
	return views
}

// watchRoom sends each player their own view whenever it changes. send must not block.
func watchRoom(ctx context.Context, rooms *view.View[Round, map[string]Seen], id string, players []string, send func(player string, data []byte)) error {
	sent := map[string][]byte{}
	for now, err := range rooms.Watch(ctx, id, "") {
		if err != nil {
			return err
		}
		for _, player := range players {
			own, hasHand := now.Value[player]
			if !hasHand {
				own = now.Value[""]
			}
			data, err := json.Marshal(own)
			if err != nil {
				return err
			}
			if !bytes.Equal(data, sent[player]) { // A message would reveal a hidden move.
				sent[player] = data
				send(player, data)
			}
		}
	}
	return nil
}

// One Watch serves all players of a room, so a move causes one copy of the state.
func ExampleView_Watch_room() {
	db, rounds := dealt()
	defer db.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	latest := map[string]chan []byte{"ann": make(chan []byte, 1), "bob": make(chan []byte, 1)}
	send := func(player string, data []byte) {
		select {
		case <-latest[player]: // The connection has not taken the previous message.
		default:
		}
		latest[player] <- data
	}
	ended := make(chan error)
	go func() { ended <- watchRoom(ctx, view.New(rounds, seenByAll), "r-1", []string{"ann", "bob"}, send) }()

	fmt.Printf("ann: %s\n", <-latest["ann"])
	fmt.Printf("bob: %s\n", <-latest["bob"])
	if _, err := rounds.Append(ctx, "r-1", Dealt{"bob", []int{3}}); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("ann: %s\n", <-latest["ann"])
	fmt.Printf("bob: %s\n", <-latest["bob"])
	cancel()
	fmt.Println(errors.Is(<-ended, context.Canceled))
	// Output:
	// ann: {"Hand":[7,9],"Others":{}}
	// bob: {"Hand":null,"Others":{"ann":2}}
	// ann: {"Hand":[7,9],"Others":{"bob":1}}
	// bob: {"Hand":[3],"Others":{"ann":2}}
	// true
}
