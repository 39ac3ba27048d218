package main_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/keep"
)

var roomKind = keep.Kind[Room]{
	Name:     "room",
	Attach:   func(id string, r *Room) { r.id = id },
	Repaired: hub.forwardRepair,
	External: map[string]any{"hub": hub, "classic": classicRules},
	Phase:    func(r *Room) string { return r.phase },
	Final:    []string{"finished"},
	// Without this, Active would wait for all finished games after a migration, and the deploy
	// could time out.
	FinalAsStored: true,
}

// serve replaces keep.Open and http.ListenAndServe.
//
// Requests wait while start loads the games in play, and handover.Options.Timeout limits that time.
// If there are thousands of them, load each room at its first request instead.
//
// After a failed deploy, the old process calls start again, so the rooms of the earlier call must
// stop when its context is done. If yours cannot, give each room the store in a field that is
// listed in Kind.Skip. The old rooms then keep the closed store, and send nothing more.
func serve(ctx context.Context, path, addr string, routes func() http.Handler) error {
	settings, err := savepoint.FromEnv(&savepoint.Options{Admin: true})
	if err != nil {
		return err
	}
	register := func(db *savepoint.DB) (*keep.Store[Room], error) { return keep.Register(db, roomKind) }
	start := func(ctx context.Context, store *keep.Store[Room]) http.Handler {
		hub.mu.Lock()
		defer hub.mu.Unlock()
		rooms, hub.rooms = store, map[string]*Room{}
		for state, err := range store.Active(ctx) {
			if err != nil {
				log.Printf("room %q is not loaded: %v", state.ID, err)
				continue
			}
			r := state.Value
			hub.rooms[state.ID], r.inbox, r.repairs = r, make(chan string, 16), make(chan func(*Room) error, 1)
			go r.loop(ctx)
		}
		return routes()
	}
	return handover.Serve(ctx, handover.Options{Path: path, Addr: addr, DB: settings}, register, start)
}

func Example_handover() {
	dir := must(os.MkdirTemp("", "rooms"))
	defer os.RemoveAll(dir)
	check(openRooms(dir + "/games.db"))
	must(rooms.Save(context.Background(), "r1", newRoom()))
	check(rooms.Machines().DB().Close())

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	err := serve(ctx, dir+"/games.db", "localhost:0", func() http.Handler {
		fmt.Println(len(hub.rooms), hub.rooms["r1"].hub == hub)
		stop()
		return http.NotFoundHandler()
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}
	// Output: 1 true
}
