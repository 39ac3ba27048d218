//go:build slow

package kinds_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type chipStack struct {
	Amount int
	Color  string
}

func (c chipStack) IsZero() bool { return c.Amount == 0 }

type wagers struct {
	Main, Side chipStack  `msgpack:",omitempty"`
	Last       *chipStack `msgpack:",omitempty"`
	List       []int      `msgpack:",omitempty"`
	At         time.Time  `msgpack:",omitempty"`
}

type wagered struct {
	Given wagers
	Color string
}

func (e wagered) Apply(w *wagers, _ savepoint.Meta) error { w.Main.Color = e.Color; return nil }

// TestOmitEmpty checks that a write fails if omitempty would drop data.
func TestOmitEmpty(t *testing.T) {
	k, red := savepoint.Kind[wagers]{Name: "k", Events: savepoint.Events[wagers]{"wagered": wagered{}}}, chipStack{Color: "red"}
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
	for path, c := range map[string]struct {
		event wagered
		saved wagers
	}{
		"Given.Main":  {event: wagered{Given: wagers{Main: red}}},
		"Given.Side":  {event: wagered{Given: wagers{Side: red}}},
		"wagers.Main": {event: wagered{Color: "red"}},
		"wagers.Last": {saved: wagers{Last: new(chipStack)}},
	} {
		_, err := s.Append(t.Context(), "g", c.event)
		if err == nil {
			_, err = s.Save(t.Context(), "g", c.saved)
		}
		dbtest.AssertError(t, err, savepoint.ErrBadEvent, path+" is not stored", "remove omitempty")
	}
	_, err := s.Save(t.Context(), "g", wagers{Main: chipStack{1, "red"}, List: []int{}, At: time.Time{}.Local()})
	assert.NoError(t, err)
}
