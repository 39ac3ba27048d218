package view_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// Round is a game with hidden hands.
type Round struct{ Hands map[string][]int }

// Dealt gives a player his hand.
type Dealt struct {
	Player string
	Cards  []int
}

func (d Dealt) Apply(r *Round, _ savepoint.Meta) error {
	if r.Hands == nil {
		r.Hands = map[string][]int{}
	}
	r.Hands[d.Player] = d.Cards
	return nil
}

// Seen is what a player sees of a Round.
type Seen struct {
	Hand   []int
	Others map[string]int // how many cards they have
}

func seen(r *Round, viewer string) Seen {
	s := Seen{Hand: r.Hands[viewer], Others: map[string]int{}}
	for player, hand := range r.Hands {
		if player != viewer {
			s.Others[player] = len(hand)
		}
	}
	return s
}

func dealt() (*savepoint.DB, *savepoint.Store[Round]) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	rounds, err := savepoint.Register(db, savepoint.Kind[Round]{Name: "round", Events: savepoint.Events[Round]{"dealt": Dealt{}}})
	if err != nil {
		panic(err)
	}
	_, err = rounds.Append(context.Background(), "r-1", Dealt{"ann", []int{7, 9}})
	if err != nil {
		panic(err)
	}
	return db, rounds
}

// Each player sees his own hand, and how many cards the others have.
func ExampleNew() {
	db, rounds := dealt()
	defer db.Close()
	tables := view.New(rounds, seen)
	bob, err := tables.Load(context.Background(), "r-1", "bob")
	fmt.Printf("%+v %v\n", bob.Value, err)
	// Output: {Hand:[] Others:map[ann:2]} <nil>
}

// A player sees the game as it is, and again after each move.
func ExampleView_Watch() {
	db, rounds := dealt()
	defer db.Close()
	ctx := context.Background()
	tables := view.New(rounds, seen)
	for now, err := range tables.Watch(ctx, "r-1", "bob") {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(now.Seq, now.Value)
		if now.Seq == 2 {
			return
		}
		if _, err := rounds.Append(ctx, "r-1", Dealt{"bob", []int{3}}); err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// 1 {[] map[ann:2]}
	// 2 {[3] map[ann:2]}
}

// A page follows a game with an EventSource. When its connection breaks it connects again, and gets the newest state.
func ExampleView_Watch_eventSource() {
	db, rounds := dealt()
	defer db.Close()
	server := httptest.NewServer(live(view.New(rounds, seen)))
	defer server.Close()
	page, err := http.Get(server.URL + "?round=r-1")
	if err != nil {
		panic(err)
	}
	defer page.Body.Close()
	for line := bufio.NewScanner(page.Body); line.Scan() && line.Text() != ""; {
		fmt.Println(line.Text())
	}
	// Output:
	// id: 1
	// data: {"Hand":[7,9],"Others":{}}
}

func live(tables *view.View[Round, Seen]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for now, err := range tables.Watch(r.Context(), r.FormValue("round"), "ann") { // the name comes from your login
			if err != nil {
				fmt.Fprintf(w, "event: ended\ndata: {\"gone\":%t}\n\n", errors.Is(err, savepoint.ErrNotFound))
				return
			}
			b, _ := json.Marshal(now.Value)
			fmt.Fprintf(w, "id: %d\ndata: %s\n\n", now.Seq, b)
			http.NewResponseController(w).Flush()
		}
	}
}
