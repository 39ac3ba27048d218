package main_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/keep"
)

// This file contains the code of docs/ADOPTING.md. Its types stand for the reader's server.

type Hub struct {
	rooms  map[string]*Room
	nextID int
}

type Room struct {
	mu       sync.Mutex
	id       string
	hub      *Hub
	rules    *Rules
	players  []*Player
	pile     []Card
	round    int
	phase    string
	deadline time.Time
	cache    map[string]string
	inbox    chan string
}

type Player struct {
	id        int
	token     string
	connected bool
	conn      net.Conn
	send      chan []byte
}

type Rules struct{ rounds int }

var classicRules = &Rules{rounds: 3}

type Card interface{ Points() int }

type Joker struct{}

func (*Joker) Points() int { return 50 }

var hub = &Hub{}

var rooms *keep.Store[Room]

func openRooms(path string) error {
	db, err := savepoint.Open(path, &savepoint.Options{Admin: true})
	if err != nil {
		return err
	}
	savepoint.RegisterType("joker", &Joker{})
	rooms, err = keep.Register(db, keep.Kind[Room]{
		Name:     "room",
		External: map[string]any{"hub": hub, "classic": classicRules},
		Skip:     []string{"Player.connected", "Room.cache"},
		Attach: func(_ string, r *Room) {
			if r.inbox == nil {
				r.inbox = make(chan string, 16)
			}
		},
	})
	return err
}

// save reports whether the room is on disk. The caller must hold the room's lock.
func save(r *Room) bool {
	_, err := rooms.Save(context.Background(), r.id, r)
	if errors.Is(err, savepoint.ErrInDoubt) || errors.Is(err, savepoint.ErrStopped) {
		log.Fatal(err)
	} else if err != nil {
		log.Print(err)
	}
	return err == nil
}

func loadRooms() error {
	for state, err := range rooms.Active(context.Background()) {
		if err != nil {
			return err
		}
		r := state.Value
		hub.rooms[r.id] = r
		for _, p := range r.players {
			hub.nextID = max(hub.nextID, p.id+1)
		}
		go r.run()
	}
	return nil
}

func (r *Room) run() {
	for message := range r.inbox {
		r.handle(message)
	}
}

func (r *Room) handle(message string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.apply(message)
	if save(r) {
		r.broadcast(message)
	}
}

func (r *Room) apply(string) { r.round++ }

// broadcast prints what a crash at this point would leave on disk.
func (r *Room) broadcast(message string) {
	fmt.Printf("%s: round %d is on disk\n", message, must(rooms.Load(context.Background(), r.id)).Value.round)
}

func (r *Room) sendToAll(message string) {
	if !save(r) {
		return
	}
	r.broadcast(message)
}

// outbox maps each *Room to its queued sends.
var outbox sync.Map

// later queues a send until the next flush. The caller must hold the room's lock.
func later(r *Room, send func()) {
	queue, _ := outbox.LoadOrStore(r, []func(){})
	outbox.Store(r, append(queue.([]func()), send))
}

// flush saves the room and then runs the queued sends. The caller must hold the room's lock.
func flush(r *Room) {
	if !save(r) {
		return
	}
	if queue, ok := outbox.LoadAndDelete(r); ok {
		for _, send := range queue.([]func()) {
			send()
		}
	}
}

func (r *Room) rejoin(token string, conn net.Conn) *Player {
	for _, p := range r.players {
		if token != "" && p.token == token {
			p.conn, p.send, p.connected = conn, make(chan []byte, 16), true
			return p
		}
	}
	return nil
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// setUp opens an empty database and returns a room that has not been saved.
func setUp() (r *Room, tearDown func() error) {
	check(openRooms(savepoint.Memory))
	r = &Room{
		id: "r1", hub: hub, rules: classicRules, pile: []Card{&Joker{}}, cache: map[string]string{"a": "b"},
		players: []*Player{{id: 7, token: "secret", connected: true}},
	}
	return r, rooms.Machines().DB().Close
}

func Example_restart() {
	r, tearDown := setUp()
	defer tearDown()
	fmt.Println(strings.Join(rooms.Skipped(), "\n"))
	r.handle("move")

	hub.rooms, hub.nextID = map[string]*Room{}, 0
	check(loadRooms())
	r = hub.rooms["r1"]
	defer close(r.inbox)
	fmt.Println(r.hub == hub, r.rules == classicRules, r.pile[0].Points(), len(r.cache), hub.nextID)
	fmt.Println(r.players[0].connected)
	fmt.Println(r.rejoin("wrong", nil) == nil, r.rejoin("secret", nil).connected)
	// Output:
	// Player.conn (connection)
	// Player.connected (listed in Skip)
	// Player.send (channel)
	// Room.cache (listed in Skip)
	// Room.inbox (channel)
	// Room.mu (lock)
	// move: round 1 is on disk
	// true true 50 0 8
	// false
	// true true
}

func Example_saveOnSend() {
	r, tearDown := setUp()
	defer tearDown()
	r.round++
	r.sendToAll("first")
	r.round++
	r.sendToAll("second")
	// Output:
	// first: round 1 is on disk
	// second: round 2 is on disk
}

func Example_outbox() {
	r, tearDown := setUp()
	defer tearDown()
	r.round++
	later(r, func() { r.broadcast("first") })
	r.round++
	later(r, func() { r.broadcast("second") })
	flush(r)
	// Output:
	// first: round 2 is on disk
	// second: round 2 is on disk
}

func Example_withoutLock() {
	r, tearDown := setUp()
	defer tearDown()
	message := "move"

	r.mu.Lock()
	r.apply(message)
	ack := rooms.Go(context.Background(), r.id, r)
	r.mu.Unlock()
	if _, err := ack.Wait(context.Background()); err == nil {
		r.broadcast(message)
	}
	// Output: move: round 1 is on disk
}

func Example_ending() {
	ctx := context.Background()
	_, tearDown := setUp()
	defer tearDown()
	rooms := must(keep.Register(rooms.Machines().DB(), keep.Kind[Room]{
		Name:     "ending",
		External: map[string]any{"hub": hub},
		Phase:    func(r *Room) string { return r.phase },
		Final:    []string{"finished"},
		Deadline: func(r *Room) time.Time { return r.deadline },
	}))
	for _, phase := range []string{"playing", "finished", "empty"} {
		must(rooms.Save(ctx, phase, &Room{phase: phase}))
	}
	r := &Room{id: "empty"}
	if _, err := rooms.Machines().Delete(context.Background(), r.id); err != nil {
		log.Print(err)
	}
	for state, err := range rooms.Active(ctx) {
		fmt.Println(state.ID, err)
	}
	// Output: playing <nil>
}

func Example_inspector() {
	r, tearDown := setUp()
	defer tearDown()
	save(r)
	mux := http.NewServeMux()
	mux.Handle("/debug/savepoint/", inspect.Handler(rooms.Machines().DB(), inspect.Options{}))

	server := httptest.NewServer(mux)
	defer server.Close()
	resp := must(http.Get(server.URL + "/debug/savepoint/machine?kind=room&id=r1"))
	defer resp.Body.Close()
	fmt.Println(resp.Status, strings.Contains(string(must(io.ReadAll(resp.Body))), `"token":"secret"`))
	// Output: 200 OK true
}
