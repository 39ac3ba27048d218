package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
)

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

// With Kind.Normalized, a hit costs the same with 5,000 soldiers as with five.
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
