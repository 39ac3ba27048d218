package main_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
)

func (r *Room) loop(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case message := <-r.inbox:
			r.play(message) // It calls rooms.Send(r.id, r, nil, ...) for each message to a player.
		case <-retry:
		case <-ctx.Done():
			return
		}
		retry = nil
		_, err := rooms.Save(context.Background(), r.id, r)
		if errors.Is(err, savepoint.ErrDeleted) || errors.Is(err, savepoint.ErrConflict) {
			return // The room was deleted, or another has taken its ID.
		} else if err != nil {
			log.Print(err)
			retry = time.After(time.Second)
		}
	}
}

func (r *Room) play(message string) {
	r.round++
	for _, p := range r.players {
		send := p.send
		rooms.Send(r.id, r, nil, func() { send <- []byte(message) })
	}
}

func Example_goroutine() {
	r, tearDown := setUp()
	defer tearDown()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	r.inbox = make(chan string)
	received := r.players[0].send
	go r.loop(ctx)
	r.inbox <- "move"
	fmt.Println(string(<-received), must(rooms.Load(ctx, "r1")).Value.round)
	// Output: move 1
}
