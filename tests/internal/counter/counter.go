// Package counter is a minimal game for benchmarks, and for tests that need many machines.
package counter

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// State is a small state with a small event, so that a benchmark measures the library and not the
// game.
type State struct {
	N     int64
	Last  string
	Cards []string
}

// Counted is the event of a counter. Note only adds to its size.
type Counted struct {
	By   int64
	Card string
	Note string
}

// Apply implements savepoint.Event.
func (e Counted) Apply(c *State, _ savepoint.Meta) error {
	c.N += e.By
	c.Last = e.Card
	return nil
}

// LongNote is a value for Counted.Note that gives the event a realistic size.
var LongNote = strings.Repeat("the seat plays and the others look on; ", 2)

// Register registers the kind of counter.
func Register(tb testing.TB, db *savepoint.DB) *savepoint.Store[State] {
	s, err := savepoint.Register(db, savepoint.Kind[State]{Name: "counter", Events: savepoint.Events[State]{"counted": Counted{}}, Unrecorded: true})
	require.NoError(tb, err)
	return s
}
