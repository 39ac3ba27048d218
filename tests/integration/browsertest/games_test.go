package browsertest

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// serveGame stores one game of a kind, and returns the URL of its page.
func serveGame[S any](t testing.TB, events savepoint.Events[S], id string, play func(*savepoint.Machine[S])) string {
	t.Helper()
	return serve(t, inspectGame(t, events, id, play)) + "machine?kind=game&id=" + id
}

// inspectGame stores one game of the kind "game", and returns the inspector of its database.
func inspectGame[S any](t testing.TB, events savepoint.Events[S], id string, play func(*savepoint.Machine[S])) http.Handler {
	t.Helper()
	db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := savepoint.Register(db, savepoint.Kind[S]{Name: "game", Events: events, Unrecorded: true})
	require.NoError(t, err)
	_, err = s.Update(t.Context(), id, func(m *savepoint.Machine[S]) error { play(m); return nil })
	require.NoError(t, err)
	return inspect.Handler(db, inspect.Options{})
}

// becomes is an event that replaces the state.
type becomes[S any] struct{ State S }

func (e becomes[S]) Apply(s *S, _ savepoint.Meta) error {
	*s = e.State
	return nil
}

// serveStates stores a game that goes through the given states.
func serveStates[S any](t testing.TB, states ...S) string {
	t.Helper()
	return serveGame(t, savepoint.Events[S]{"moved": becomes[S]{}}, "g", func(m *savepoint.Machine[S]) {
		for _, s := range states {
			require.NoError(t, m.Append(becomes[S]{s}))
		}
	})
}

type goGame struct {
	Board [19][19]int
	Turn  int
	Score [2]int
}

type stonePlaced struct{ Row, Column int }

func (e stonePlaced) Apply(g *goGame, _ savepoint.Meta) error {
	g.Board[e.Row][e.Column] = 1 + g.Turn
	g.Score[g.Turn]++
	g.Turn = 1 - g.Turn
	return nil
}

// serveGo stores a game of n moves on a 19×19 board. The last stone is in row 3, column 14.
func serveGo(t testing.TB, n int) string {
	return serveGame(t, savepoint.Events[goGame]{"placed": stonePlaced{}}, "go", func(m *savepoint.Machine[goGame]) {
		const last = 3*19 + 14
		for _, p := range rand.New(rand.NewPCG(1, 2)).Perm(360)[:n-1] {
			p = (last + 1 + p) % 361
			require.NoError(t, m.Append(stonePlaced{p / 19, p % 19}))
		}
		require.NoError(t, m.Append(stonePlaced{3, 14}))
	})
}

type world struct {
	Tick  int
	Units []worldUnit
}

type worldUnit struct {
	Name     string
	HP, X, Y int
}

type (
	unitsSpawned struct{ N int }
	unitHit      struct{ Unit int }
)

func (e unitsSpawned) Apply(w *world, _ savepoint.Meta) error {
	for i := range e.N {
		w.Units = append(w.Units, worldUnit{"archer", 100, i % 100, i / 100})
	}
	return nil
}

func (e unitHit) Apply(w *world, _ savepoint.Meta) error {
	w.Tick++
	w.Units[e.Unit].HP -= 7
	return nil
}

// serveWorld stores n moves in a world of 10,000 units. The last one hits unit 7000.
func serveWorld(t testing.TB, n int) string {
	return serveGame(t, savepoint.Events[world]{"spawned": unitsSpawned{}, "hit": unitHit{}}, "world", func(m *savepoint.Machine[world]) {
		require.NoError(t, m.Append(unitsSpawned{10000}))
		for i := n - 2; i >= 0; i-- {
			require.NoError(t, m.Append(unitHit{(7000 + 37*i) % 10000}))
		}
	})
}

// chessPieces returns the starting position, by square.
func chessPieces() map[string]string {
	pieces := map[string]string{}
	for i, piece := range "RNBQKBNR" {
		for rank, name := range map[int]string{1: "w" + string(piece), 2: "wP", 7: "bP", 8: "b" + string(piece)} {
			pieces[fmt.Sprintf("%c%d", 'a'+i, rank)] = name
		}
	}
	return pieces
}

// deck returns the first n cards of a shuffled deck.
func deck(n int) (cards []string) {
	for _, c := range rand.New(rand.NewPCG(1, 2)).Perm(52)[:n] {
		cards = append(cards, fmt.Sprintf("%c%c", "23456789TJQKA"[c/4], "shdc"[c%4]))
	}
	return cards
}
