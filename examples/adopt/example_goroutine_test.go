package main_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// loop owns the room, so the room needs no lock. No other goroutine may change a stored field, so
// joins and disconnects arrive through the inbox too. The callbacks of Send run on this goroutine,
// and so must not send to the inbox.
//
// If your rules wait in the middle of a move, as in "bid := <-p.bids", call Save before each such
// wait. A goroutine's position and local variables are not stored: move them to fields, and begin
// the goroutine with a switch that continues from there. If a framework calls your handlers on its
// own goroutine, call Save at the end of each handler and timer.
func (r *Room) loop(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case message := <-r.inbox:
			r.play(message) // It calls rooms.Send(r.id, r, nil, ...) for each message to a player.
		case reload := <-r.repairs:
			if reload(r) == nil { // Otherwise Save reports the problem.
				r.broadcast("the new state")
			}
		case <-retry:
		case <-ctx.Done():
			return
		}
		retry = nil
		_, err := rooms.Save(context.Background(), r.id, r)
		if errors.Is(err, keep.ErrStale) {
			continue // A repair is on its way to r.repairs.
		} else if errors.Is(err, savepoint.ErrDeleted) || errors.Is(err, savepoint.ErrConflict) {
			return // The room was deleted, or another has taken its ID.
		} else if err != nil {
			log.Print(err)
			retry = time.After(time.Second)
		}
	}
}

// forwardRepair is Kind.Repaired for rooms that have their own goroutine.
func (h *Hub) forwardRepair(id string, reload func(*Room) error) {
	if r := h.find(id); r != nil {
		select {
		case r.repairs <- reload:
		default: // The channel has room for one reload, which covers all repairs so far.
		}
	}
}

func (r *Room) play(message string) {
	r.round++
	r.broadcast(message)
}

func (r *Room) broadcast(message string) {
	for _, p := range r.players {
		send := p.send
		rooms.Send(r.id, r, nil, func() { send <- []byte(message) })
	}
}

func Example_goroutine() {
	savepoint.RegisterType("joker", &Joker{})
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	r := newRoom()
	rooms, hub.rooms = must(keep.Register(db, roomKind)), map[string]*Room{r.id: r}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	r.inbox, r.repairs = make(chan string), make(chan func(*Room) error, 1)
	received := r.players[0].send
	go r.loop(ctx)
	r.inbox <- "move"
	fmt.Println(string(<-received), must(rooms.Load(ctx, "r1")).Value.round)

	setRound(7)
	fmt.Println(string(<-received))
	r.inbox <- "move"
	fmt.Println(string(<-received), must(rooms.Load(ctx, "r1")).Value.round)
	// Output:
	// move 1
	// the new state
	// move 8
}
