//go:build slow

package recorded_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// A redactTable is a card game that seats its players by actor.
type redactTable struct {
	Seats []redactSeat
	Cards []string
	Blob  []byte
	Motto string
}

type redactSeat struct {
	Player, Name string
	Age, Chips   int
}

// A redactMove seats a player, or deals if it is the third record.
type redactMove struct {
	Name string
	Age  int
}

// redactDeal is the rule of the running release. If it is nil, every Apply panics.
var redactDeal func(*redactTable)

func (e redactMove) Apply(g *redactTable, m savepoint.Meta) error {
	if m.Seq == 3 || redactDeal == nil {
		redactDeal(g)
		return nil
	}
	g.Seats = append(g.Seats, redactSeat{m.Actor, e.Name, e.Age, 5})
	return nil
}

func redactOpen[S any](t *testing.T, path string, k savepoint.Kind[S]) *savepoint.Store[S] {
	o := newRelease(0).options
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	k.Name = "table"
	k.Recorded, k.Unrecorded = true, false
	tables, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return tables
}

var redactKind = savepoint.Kind[redactTable]{
	Version:    savepoint.V(1, 0, 0),
	Events:     savepoint.Events[redactTable]{"moved": redactMove{}},
	Unrecorded: true,
}

// redactPlay stores a game whose first player has the given name, and returns its file.
func redactPlay(t *testing.T, name string, deal func(*redactTable)) (path string) {
	redactDeal = deal
	path = newStudio(t).path
	tables := redactOpen(t, path, redactKind)
	for i, move := range []redactMove{{name, 47}, {host, 30}, {}} {
		_, err := tables.Append(t.Context(), "g", move, savepoint.By(fmt.Sprint("p", i%2)))
		require.NoError(t, err)
	}
	require.NoError(t, tables.DB().Close())
	return path
}

func TestRedact_OriginOfValues(t *testing.T) {
	deal := func(g *redactTable) { g.Cards = []string{"steal"} }
	pass := func(*redactTable) {}
	leave := func(g *redactTable) { g.Seats = g.Seats[:1] }
	rotate := func(g *redactTable) { g.Seats[0], g.Seats[1] = g.Seats[1], g.Seats[0] }
	pack := func(g *redactTable) { g.Blob = []byte("x" + g.Seats[0].Name + "x") }
	for title, c := range map[string]struct {
		name        string
		then, today func(*redactTable)
		age         int // after the redaction
		want        string
	}{
		"Apply panics":            {guest, deal, nil, 47, "{[{  47 5} {p1 Mirabel 30 5}] [steal] [] }"},
		"named like a card":       {"steal", deal, deal, 47, "{[{  47 5} {p1 Mirabel 30 5}] [steal] [] }"},
		"named like an old card":  {"steal", deal, pass, 47, "State.Cards has the removed text"},
		"named like the opponent": {host, deal, pass, 47, "{[{  47 5} {p1 Mirabel 30 5}] [steal] [] }"},
		"opponent has left":       {guest, leave, pass, 0, "{[{  0 5}] [] [] }"},
		"name has moved":          {guest, rotate, pass, 47, "{[{p1 Mirabel 30 5} {  47 5}] [] [] }"},
		"number has moved":        {guest, rotate, pass, 0, "State.Seats.Age depends"},
		"number without an Apply": {guest, deal, nil, 0, "not text"},
		"bytes":                   {"Al", pack, pack, 47, "[120 120]"},
		"bytes of an old rule":    {"Al", pack, pass, 47, "State.Blob may contain"},
	} {
		t.Run(title, func(t *testing.T) {
			long.OneIn(t, 3)
			path := redactPlay(t, c.name, c.then)
			redactDeal = c.today
			tables := redactOpen(t, path, redactKind)
			refusal := tables.RedactWith(t.Context(), "g", []uint64{1, 3}, func(r *savepoint.Record[redactTable]) error {
				r.Actor = ""
				if r.Seq == 1 {
					r.Event = redactMove{Age: c.age}
				}
				return nil
			}, savepoint.RedactOptions[redactTable]{AsPlayed: true})
			st, err := tables.Load(t.Context(), "g")
			require.NoError(t, err)
			require.Contains(t, fmt.Sprint(st.Value, refusal), c.want)
		})
	}
}

// A redactLobby is the next version of redactTable.
type redactLobby struct {
	Guests []redactSeat
	Cards  []string
}

type redactEntered redactMove

func (e redactEntered) Apply(g *redactLobby, m savepoint.Meta) error {
	g.Guests = append(g.Guests, redactSeat{m.Actor, e.Name, e.Age, 9})
	return nil
}

func TestRedact_DroppedFieldsAndRollback(t *testing.T) {
	path := redactPlay(t, guest, func(g *redactTable) {
		g.Cards = []string{"steal"}
		g.Motto = strings.ToUpper(g.Seats[0].Name)
	})
	next := savepoint.V(2, 0, 0)
	up := func(g redactTable) (redactLobby, error) { return redactLobby{g.Seats, g.Cards}, nil }
	lobbies := redactOpen(t, path, savepoint.Kind[redactLobby]{
		Version:    next,
		Events:     savepoint.Events[redactLobby]{"moved": redactEntered{}},
		Unrecorded: true,
		Migrations: []savepoint.Migration{{From: redactKind.Version, To: next, Up: savepoint.StructMigration(up)}},
	})
	require.NoError(t, lobbies.RedactWith(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[redactLobby]) error {
		r.Event = redactEntered{"gone", 47}
		return nil
	}, savepoint.RedactOptions[redactLobby]{AsPlayed: true}))
	require.NoError(t, lobbies.DB().Close())
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.False(t, strings.Contains(strings.ToLower(string(file)), "zebulon"))

	st, err := redactOpen(t, path, redactKind).Load(t.Context(), "g")
	require.NoError(t, err)
	require.Equal(t, "{[{p0 gone 47 5} {p1 Mirabel 30 5}] [steal] [] }", fmt.Sprint(st.Value))
}
