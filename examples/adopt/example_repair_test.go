package main_test

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
)

func (h *Hub) repaired(id string, reload func(*Room) error) {
	r := h.find(id)
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := reload(r); err != nil { // The game was purged, for example.
		h.closeRoom(r)
		return
	}
	for _, p := range r.players {
		r.sendTo(p, r.round) // Send the entire state, as after a rejoin.
	}
}

func (h *Hub) find(id string) *Room {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rooms[id]
}

func (h *Hub) closeRoom(r *Room) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.rooms, r.id)
}

func (h *Hub) enter(ctx context.Context, id string) (*Room, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.rooms[id] == nil {
		state, err := rooms.LoadOrCreate(ctx, id, func() *Room { return &Room{id: id, hub: h} })
		if err != nil {
			return nil, err
		}
		h.rooms[id] = state.Value
	}
	return h.rooms[id], nil
}

func (r *Room) move(player, action string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer rooms.Go(context.Background(), r.id, r, savepoint.By(player), savepoint.Because(action))
	r.round++
	r.sendTo(r.players[0], action)
}

// setRound repairs the stored room.
func setRound(round int) {
	r := must(rooms.Load(context.Background(), "r1")).Value
	r.round = round
	must(rooms.Save(context.Background(), r.id, r, savepoint.By("support"), savepoint.Because("ticket 4711")))
}

func Example_repair() {
	ctx := context.Background()
	seated, tearDown := setUp()
	defer tearDown()
	r := must(hub.enter(ctx, "r1"))
	r.players = seated.players
	received := r.players[0].send
	r.move("ann", "bid 3")
	fmt.Println(string(<-received))
	setRound(7)
	fmt.Println(string(<-received))
	for record, err := range rooms.Machines().Events(ctx, "r1", savepoint.EventRange{After: 1}) {
		fmt.Printf("%s: %s\n", must(record, err).Actor, record.Because)
	}
	// Output:
	// "bid 3"
	// 7
	// ann: bid 3
	// support: ticket 4711
}
