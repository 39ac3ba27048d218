package view_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/liap-tui/savepoint/view"
)

// seenByAll returns the view of each player. It contains all hands, so never send it as a whole.
func seenByAll(r *Round, _ string) map[string]Seen {
	views := map[string]Seen{}
	for player := range r.Hands {
		views[player] = seen(r, player)
	}
	return views
}

// watchRoom sends each player their own view whenever it changes. send must not block.
func watchRoom(ctx context.Context, rooms *view.View[Round, map[string]Seen], id string, send func(player string, data []byte)) error {
	sent := map[string][]byte{}
	for now, err := range rooms.Watch(ctx, id, "") {
		if err != nil {
			return err
		}
		for player, own := range now.Value {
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
	go watchRoom(ctx, view.New(rounds, seenByAll), "r-1", func(player string, data []byte) {
		select {
		case <-latest[player]: // The connection has not taken the previous message.
		default:
		}
		latest[player] <- data
	})

	fmt.Printf("ann: %s\n", <-latest["ann"])
	if _, err := rounds.Append(ctx, "r-1", Dealt{"bob", []int{3}}); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("ann: %s\n", <-latest["ann"])
	fmt.Printf("bob: %s\n", <-latest["bob"])
	// Output:
	// ann: {"Hand":[7,9],"Others":{}}
	// ann: {"Hand":[7,9],"Others":{"bob":1}}
	// bob: {"Hand":[3],"Others":{"ann":2}}
}
