//go:build slow

package keep_test

import (
	"reflect"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

func TestSeats_ASkippedSessionIsAConnectionToo(t *testing.T) {
	type session struct{ user string }
	type seat struct {
		user    string
		wake    chan int // It stays with the seat.
		session *session `keep:"-"`
	}
	type game struct{ seats [2]seat }
	s := inMemory(t, keep.Kind[game]{})
	g := &game{[2]seat{{"ann", make(chan int), &session{"ann"}}, {"bob", make(chan int), &session{"bob"}}}}
	save(t, s, "g", g)
	g.seats[0].user, g.seats[0].session = "cy", &session{"cy"}
	must(s.Reload(t.Context(), "g", g))
	assert.Nil(t, g.seats[0].session)
	assert.NotNil(t, g.seats[0].wake)
	assert.Equal(t, &session{"bob"}, g.seats[1].session)
}

func TestSeats_ANewConnectionAtAnOldAddress(t *testing.T) {
	type seat struct {
		user string
		out  chan [77]byte
	}
	type game struct{ seats [2]seat }
	s, g := inMemory(t, keep.Kind[game]{}), new(game)
	connect := func() uintptr {
		g.seats[0].out = make(chan [77]byte, 41)
		return reflect.ValueOf(g.seats[0].out).Pointer()
	}
	g.seats[0].user = "ann"
	old := connect()
	save(t, s, "g", g)
	for range 20 {
		g.seats[0] = seat{user: "bob"}
		if runtime.GC(); connect() == old {
			break
		}
	}
	save(t, s, "g", g)
	must(s.Revert(t.Context(), "g", g, savepoint.BeforeLast()))
	assert.Equal(t, seat{user: "ann"}, g.seats[0])
}
