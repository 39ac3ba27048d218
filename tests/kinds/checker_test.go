//go:build slow

package kinds_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// applies is embedded in the events of this file, so that they differ only in Check.
type applies struct{}

func (applies) Apply(*table.State, savepoint.Meta) error { return nil }

// The type parameters of these events determine the parameters and the result of their Check
// methods.
type (
	byValue[A, B, R any]    struct{ applies }
	byPointer[A, B, R any]  struct{ applies }
	oneArg[A, R any]        struct{ applies }
	threeArgs[A, B, R any]  struct{ applies }
	anyArgs[A, B, R any]    struct{ applies }
	noResult[A, B any]      struct{ applies }
	twoResults[A, B, R any] struct{ applies }
)

func (byValue[A, B, R]) Check(A, B) (r R)             { return }
func (*byPointer[A, B, R]) Check(A, B) (r R)          { return }
func (oneArg[A, R]) Check(A) (r R)                    { return }
func (threeArgs[A, B, R]) Check(A, B, B) (r R)        { return }
func (anyArgs[A, B, R]) Check(A, ...B) (r R)          { return }
func (noResult[A, B]) Check(A, B)                     {}
func (twoResults[A, B, R]) Check(A, B) (r R, _ error) { return }

// checksOf returns an event of each form with these parameters and this result, by value and by
// pointer.
func checksOf[A, B, R any]() []savepoint.Event[table.State] {
	return []savepoint.Event[table.State]{
		byValue[A, B, R]{}, &byValue[A, B, R]{}, byPointer[A, B, R]{}, &byPointer[A, B, R]{},
		oneArg[A, R]{}, &oneArg[B, R]{}, threeArgs[A, B, R]{}, anyArgs[A, B, R]{}, &anyArgs[A, B, R]{},
		noResult[A, B]{}, &noResult[A, B]{}, twoResults[A, B, R]{},
	}
}

func checksWith[A, B any]() []savepoint.Event[table.State] {
	return slices.Concat(checksOf[A, B, error](), checksOf[A, B, bool](), checksOf[A, B, any](), checksOf[A, B, *savepoint.PanicError]())
}

func checksFor[A any]() []savepoint.Event[table.State] {
	return slices.Concat(checksWith[A, savepoint.Meta](), checksWith[A, *savepoint.Meta](), checksWith[A, any](), checksWith[A, string]())
}

// TestRegister_ChecksThatNobodyWouldCall registers events with every form of Check method: with a
// value or pointer receiver; taking the state, a pointer to it or another type; with and without a
// Meta; and with other results. An event whose Check does not implement Checker is rejected.
func TestRegister_ChecksThatNobodyWouldCall(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	accepted := 0
	for _, ev := range slices.Concat(checksFor[*table.State](), checksFor[table.State](), checksFor[**table.State](), checksFor[*duel](), checksFor[any]()) {
		typ := reflect.TypeOf(ev)
		_, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: fmt.Sprint("k", accepted), Events: savepoint.Events[table.State]{"move": ev}, Unrecorded: true})
		if _, ok := ev.(savepoint.Checker[table.State]); ok {
			require.NoError(t, err, "%s", typ)
			accepted++
			continue
		}
		var ke *savepoint.KindError
		require.ErrorAs(t, err, &ke, "%s", typ)
		assert.Len(t, ke.Problems, 1)
		dbtest.AssertError(t, err, nil, `event "move"`, ") Check(", "would never be called", fmt.Sprintf("declare func (%s) Check(*table.State, savepoint.Meta) error", typ))
	}
	assert.Equal(t, 3, accepted, "by value, by pointer to such an event, and with a pointer receiver by pointer")
}

type (
	turnRule struct{}
	suitRule struct{}
	ruleBook struct{ turnRule }
)

func (turnRule) Check(*table.State, savepoint.Meta) error  { return table.ErrNotYourTurn }
func (*suitRule) Check(*table.State, savepoint.Meta) error { return table.ErrNotYourTurn }

type (
	inherited struct {
		applies
		ruleBook
	}
	inheritedByPointer struct {
		applies
		suitRule
	}
	ambiguous struct {
		applies
		//lint:ignore U1000 embedded for its method
		turnRule
		//lint:ignore U1000 embedded for its method
		suitRule
	}
	hidden struct {
		applies
		//lint:ignore U1000 embedded for its method
		ruleBook
		Check bool
	}
)

// TestRegister_InheritedChecks embeds Check methods in events. A promoted method is called, and an
// event in which one Check shadows another is rejected.
func TestRegister_InheritedChecks(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: "good", Events: savepoint.Events[table.State]{"a": inherited{}, "b": &inheritedByPointer{}}, Unrecorded: true})
	require.NoError(t, err)
	for _, ev := range []savepoint.Event[table.State]{inherited{}, &inheritedByPointer{}} {
		_, err = s.Append(t.Context(), "g", ev)
		require.ErrorIs(t, err, table.ErrNotYourTurn)
	}
	for name, ev := range map[string]savepoint.Event[table.State]{"suitRule": inheritedByPointer{}, "turnRule": ambiguous{}, "ruleBook": hidden{}, "ruleBook ": &hidden{}} {
		_, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: "bad", Events: savepoint.Events[table.State]{"move": ev}, Unrecorded: true})
		var ke *savepoint.KindError
		require.ErrorAs(t, err, &ke, name)
		dbtest.AssertError(t, err, nil, `event "move"`, "would never be called", "Check(*table.State, savepoint.Meta) error")
	}
}
