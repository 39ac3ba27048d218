package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"time"

	"github.com/liap-tui/savepoint"
)

// keepIn opens a database in memory and registers a kind with one event. It panics on an error,
// which an application would return.
func keepIn[S any](event savepoint.Event[S]) *savepoint.Store[S] {
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	store, err := savepoint.Register(db, savepoint.Kind[S]{
		Name:     "game",
		Events:   savepoint.Events[S]{"moved": event},
		Recorded: true,
	})
	if err != nil {
		panic(err)
	}
	return store
}

// Skat is a state whose values all survive being stored and loaded unchanged.
type Skat struct {
	Phase   string
	Hands   map[int][]string
	Dealer  *Seat
	Scores  [3]int
	Begun   time.Time
	Options map[string]any
}

// Seat is where a player sits.
type Seat struct {
	Number uint8
	Name   string
}

func Example_supportedTypes() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "games")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	game := Skat{Phase: "bidding", Hands: map[int][]string{1: {"7H", "9C"}, 2: {}, 3: nil}, Dealer: &Seat{2, "Ann"}, Scores: [3]int{12, 0, -48},
		Begun: time.Date(2026, 5, 1, 20, 15, 0, 0, time.UTC), Options: map[string]any{"ramsch": true, "stake": 0.5}}
	for range 2 { // the second time the state comes from the file
		db, err := savepoint.Open(filepath.Join(dir, "games.db"), nil)
		if err != nil {
			panic(err)
		}
		games, err := savepoint.Register(db, savepoint.Kind[Skat]{Name: "skat", Recorded: true})
		if err != nil {
			panic(err)
		}
		if _, err := games.Save(ctx, "g-1", game, savepoint.IfSeq(0)); errors.Is(err, savepoint.ErrConflict) {
			fmt.Println("it is there already")
		} else if err != nil {
			panic(err)
		}
		state, err := games.Load(ctx, "g-1")
		if err != nil {
			panic(err)
		}
		fmt.Println(reflect.DeepEqual(state.Value, game))
		if err := db.Close(); err != nil {
			panic(err)
		}
	}
	// Output:
	// true
	// it is there already
	// true
}

// Lobby has fields that Register rejects.
type Lobby struct {
	Name    string
	members []string
	Waiting chan string
	Joined  func(string)
	Err     error
}

func Example_typesThatAreRefused() {
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	defer db.Close()
	_, err = savepoint.Register(db, savepoint.Kind[Lobby]{Name: "lobby", Recorded: true})
	if kind, ok := err.(*savepoint.KindError); ok {
		for _, problem := range kind.Problems {
			fmt.Println(problem)
		}
	}
	// Output:
	// state Lobby.Err (error): an error cannot be stored unless its concrete type is registered; store its message in a string, or call savepoint.RegisterType for your error types before Register
	// state Lobby.Waiting (chan string), Lobby.Joined (func(string)): channels and functions cannot be stored; hold them outside the state, for example in a map by machine ID, or tag the field `msgpack:"-"`, which clears it after every event
	// state Lobby.members: unexported fields are not stored; store the state with package github.com/liap-tui/savepoint/keep, which stores them, or export the field with the tag `json:"-"` so that JSON sent to clients does not reveal it
}

// Rummy has fields whose values can change when they are stored and loaded.
type Rummy struct {
	Started time.Time
	Extra   any
	Marks   []string `msgpack:",omitempty"`
	Legal   []string `msgpack:"-"`
}

// Begin sets those fields to such values.
type Begin struct{}

// Apply implements savepoint.Event.
func (Begin) Apply(r *Rummy, m savepoint.Meta) error {
	r.Started = m.Time.In(time.FixedZone("Tokyo", 9*3600))
	r.Extra = map[string]int{"rounds": 3}
	r.Marks = []string{}
	r.Legal = []string{"draw"}
	return nil
}

func Example_valuesThatChange() {
	store := keepIn(savepoint.Event[Rummy](Begin{}))
	if _, err := store.Append(context.Background(), "r-1", Begin{}); err != nil {
		panic(err)
	}
	_ = store.View(context.Background(), "r-1", func(st *savepoint.State[Rummy]) error {
		fmt.Println(st.Value.Started.Location())
		fmt.Printf("%#v\n", st.Value.Extra)
		fmt.Println(st.Value.Marks == nil, st.Value.Legal == nil)
		return nil
	})
	// Output:
	// UTC
	// map[string]interface {}{"rounds":3}
	// true true
}

// Whist deals its hands from one deck.
type Whist struct {
	Deck, Hand []string
	Players    []*Player
	Current    *Player
}

// Player is a player in a game of Whist.
type Player struct{ Name string }

// Deal deals cards, or sets whose turn it is.
type Deal struct{ Turn bool }

// Apply implements savepoint.Event.
func (e Deal) Apply(w *Whist, _ savepoint.Meta) error {
	if e.Turn {
		w.Players = []*Player{{"ann"}, {"bob"}}
		w.Current = w.Players[1]
		return nil
	}
	deck := []string{"7H", "8H", "9H", "TH"}
	w.Hand, w.Deck = deck[:2], deck[2:]
	return nil
}

func Example_memoryThatIsShared() {
	store := keepIn(savepoint.Event[Whist](Deal{}))
	_, err := store.Append(context.Background(), "w-1", Deal{})
	if err != nil {
		panic(err)
	}
	_ = store.View(context.Background(), "w-1", func(st *savepoint.State[Whist]) error {
		fmt.Println(append(st.Value.Hand, "JS"), st.Value.Deck)
		return nil
	})
	_, err = store.Append(context.Background(), "w-1", Deal{Turn: true})
	fmt.Println(err)
	// Output:
	// [7H 8H JS] [9H TH]
	// savepoint: append to game "w-1": bad event: Apply leaves a state that cannot be stored as it is: Current is the same pointer as Players[1]: store an index or an ID in one of the two places, or store the state with package github.com/liap-tui/savepoint/keep, which preserves shared pointers and cycles
}

// Bid is an event whose Check would never be called.
type Bid struct{ Tricks int }

// Apply implements savepoint.Event.
func (Bid) Apply(*Whist, savepoint.Meta) error { return nil }

// Check has a pointer receiver, and Bid is registered by value.
func (*Bid) Check(*Whist, savepoint.Meta) error { return nil }

func Example_checkWithWrongReceiver() {
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	defer db.Close()
	_, err = savepoint.Register(db, savepoint.Kind[Whist]{
		Name:     "whist",
		Events:   savepoint.Events[Whist]{"bid": Bid{}},
		Recorded: true,
	})
	fmt.Println(regexp.MustCompile(`(main|savepoint_test)\.`).ReplaceAllString(err.Error(), "")) // without the package's name
	// Output:
	// savepoint: kind "whist" cannot be registered: event "bid": its func (*Bid) Check(*Whist, savepoint.Meta) error would never be called: declare func (Bid) Check(*Whist, savepoint.Meta) error, or rename the method if it does not check the rules
}

var _ = Lobby{}.members // Register rejects the field

// Battle is a large state with pointers and times.
type Battle struct{ Soldiers map[int]*Soldier }

type Soldier struct {
	Health  int
	LastHit time.Time
}

type Recruited struct{ Count int }

func (e Recruited) Apply(b *Battle, _ savepoint.Meta) error {
	b.Soldiers = map[int]*Soldier{}
	for id := range e.Count {
		b.Soldiers[id] = &Soldier{Health: 100} // Each pointer is stored in one place only.
	}
	return nil
}

type Hit struct{ Soldier, Damage int }

// Check rejects a move without touching the state, which is cheap at any size.
func (e Hit) Check(b *Battle, _ savepoint.Meta) error {
	if b.Soldiers[e.Soldier] == nil {
		return errors.New("no such soldier")
	}
	return nil
}

func (e Hit) Apply(b *Battle, meta savepoint.Meta) error {
	s := b.Soldiers[e.Soldier]
	s.Health -= e.Damage
	s.LastHit = meta.Time // It is in UTC.
	return nil
}

var Battles = savepoint.Kind[Battle]{
	Name:       "battle",
	Events:     savepoint.Events[Battle]{"recruited": Recruited{}, "hit": Hit{}},
	Normalized: true,
}

// With Kind.Normalized, a hit costs the same with 5,000 soldiers as with five. The kind is not
// Recorded, because recording encodes the entire state for each event.
func ExampleKind_largeState() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	defer db.Close()
	battles, err := savepoint.Register(db, Battles)
	if err != nil {
		panic(err)
	}
	if _, err := battles.Append(ctx, "ridge", Recruited{Count: 5000}); err != nil {
		panic(err)
	}
	for i := range 500 {
		if _, err := battles.Append(ctx, "ridge", Hit{Soldier: i % 10, Damage: 1}); err != nil {
			panic(err)
		}
	}
	err = battles.View(ctx, "ridge", func(s *savepoint.State[Battle]) error {
		fmt.Println("health:", s.Value.Soldiers[7].Health)
		return nil
	})
	fmt.Println("error:", err)
	fmt.Println("false declarations:", db.Stats().NotNormalized)
	// Output:
	// health: 50
	// error: <nil>
	// false declarations: 0
}
