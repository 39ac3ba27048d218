package swarm

import (
	"maps"
	"reflect"
	"strings"

	sp "github.com/liap-tui/savepoint"
)

// An index repeats parts of a core in the types that are the hardest to store. The states of the
// event kinds have one. The model does not, because it follows from the core.
type index struct {
	Tallies map[tally]bool
	Seats   map[handle]bool // a set, because erased players share a name
	Pending pending         // nil, a thrown or an *armed
	Zoned   zoned
	Spare   any // nil in every stored state; see opStray
}

// A tally is a struct key.
type tally struct {
	Move  string
	Count int64
}

// A handle is a key that is stored through its methods.
type handle struct{ player string }

func (h handle) MarshalText() ([]byte, error) { return []byte("@" + h.player), nil }

func (h *handle) UnmarshalText(b []byte) error {
	h.player = strings.TrimPrefix(string(b), "@")
	return nil
}

type (
	pending interface{ isPending() }
	thrown  struct{ Die int64 }
	armed   struct{ Deadline int64 }
)

func (thrown) isPending() {}
func (*armed) isPending() {}

func init() {
	sp.RegisterType("swarm.thrown", thrown{})
	sp.RegisterType("swarm.armed", &armed{})
}

func newIndex(c *core) index {
	x := index{Tallies: map[tally]bool{}, Seats: map[handle]bool{}}
	x.update(c)
	return x
}

// update changes the index in place, which exposes aliasing.
func (x *index) update(c *core) {
	clear(x.Tallies)
	for move, count := range c.Counts {
		x.Tallies[tally{move, count}] = true
	}
	clear(x.Seats)
	for _, player := range c.Players {
		x.Seats[handle{player}] = true
	}
	switch a, _ := x.Pending.(*armed); {
	case c.Deadline != 0 && a != nil:
		a.Deadline = c.Deadline
	case c.Deadline != 0:
		x.Pending = &armed{c.Deadline}
	case c.Die != 0:
		x.Pending = thrown{c.Die}
	default:
		x.Pending = nil
	}
}

// checked returns c, with a mark that the model never has if the index does not match it.
func (x *index) checked(c core) core {
	want := newIndex(&c)
	if !maps.Equal(x.Tallies, want.Tallies) || !maps.Equal(x.Seats, want.Seats) ||
		!reflect.DeepEqual(x.Pending, want.Pending) {
		c.Padding = "the index does not match"
	}
	return c
}
