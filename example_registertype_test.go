package savepoint_test

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
)

// A Unit is one of several types that can stand on a Battlefield.
type Unit interface{ Strength() int }

// An Archer is a Unit.
type Archer struct{ Arrows int }

// Strength implements Unit.
func (a Archer) Strength() int { return a.Arrows }

// A Knight is a Unit.
type Knight struct{ Mounted bool }

// Strength implements Unit.
func (*Knight) Strength() int { return 5 }

// A Hex is a position on a Battlefield.
type Hex struct{ Q, R int }

// Battlefield is a state with struct keys and interface values.
type Battlefield struct{ Units map[Hex]Unit }

func ExampleRegisterType() {
	// An application usually does this in an init function.
	savepoint.RegisterType("archer", Archer{})
	savepoint.RegisterType("knight", &Knight{})

	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		panic(err)
	}
	defer db.Close()
	battles, err := savepoint.Register(db, savepoint.Kind[Battlefield]{Name: "battle"})
	if err != nil {
		panic(err)
	}

	ctx := context.Background()
	units := map[Hex]Unit{{0, 1}: Archer{Arrows: 12}, {2, 2}: &Knight{Mounted: true}}
	if _, err := battles.Save(ctx, "b-1", Battlefield{units}); err != nil {
		panic(err)
	}
	state, err := battles.Load(ctx, "b-1")
	if err != nil {
		panic(err)
	}
	fmt.Printf("%#v\n", state.Value.Units[Hex{0, 1}])
	fmt.Printf("%#v\n", state.Value.Units[Hex{2, 2}])
	// Output:
	// savepoint_test.Archer{Arrows:12}
	// &savepoint_test.Knight{Mounted:true}
}
