package librarytest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

func TestRestarts(t *testing.T) {
	t.Run("btree", btreeLibrary.testRestarts)
	t.Run("treemap", treemapLibrary.testRestarts)
	t.Run("fsm", fsmLibrary.testRestarts)
	t.Run("chess", chessLibrary.testRestarts)
}

// A crowdedRoom reaches one value of a library in many ways, and holds others of its own.
type crowdedRoom[L any] struct {
	boxed    any
	shared   *L
	indirect **L
	list     []*L
	byName   map[string]any
	names    map[*L]string
	players  []*Player

	missing *L
	second  *L
	byValue L
	others  [2][]*Player // the players of second and byValue
	seen    []string
}

func (l library[L]) newCrowdedRoom() *crowdedRoom[L] {
	v := l.create()
	r := &crowdedRoom[L]{
		boxed: v, shared: v, list: []*L{v, nil, v}, byName: map[string]any{"main": v}, names: map[*L]string{v: "main"},
		players: newPlayers(), second: l.create(), byValue: *l.create(), others: [2][]*Player{newPlayers(), newPlayers()},
	}
	r.indirect = &r.shared
	for _, p := range r.players {
		p.plays = v
	}
	return r
}

func (l library[L]) testRestarts(t *testing.T) {
	conversions := []keep.Conversion{l.conversion}

	t.Run("field", func(t *testing.T) {
		keeptest.Restarts(t, keep.Kind[Room[L]]{Name: "room", Conversions: conversions}, l.newRoom, l.play)
	})

	t.Run("everywhere", func(t *testing.T) {
		kind := keep.Kind[crowdedRoom[L]]{Name: "room", Conversions: conversions}
		keeptest.Restarts(t, kind, l.newCrowdedRoom, func(r *crowdedRoom[L], n int) bool {
			ways := []*L{r.shared, r.boxed.(*L), *r.indirect, r.list[0], r.list[2], r.byName["main"].(*L)}
			for _, p := range r.players {
				ways = append(ways, p.plays.(*L))
			}
			for _, way := range ways {
				require.Same(t, r.shared, way)
			}
			require.Same(t, &r.shared, r.indirect)
			require.Equal(t, "main", r.names[r.shared])
			require.Nil(t, r.missing)
			r.seen = append(r.seen, l.move(ways[n], r.players, n), l.move(r.second, r.others[0], n), l.move(&r.byValue, r.others[1], n))
			return n < moves
		})
	})

	t.Run("unchanged", func(t *testing.T) {
		rooms, err := keep.Register(open(t, savepoint.Memory), keep.Kind[crowdedRoom[L]]{Name: "room", Conversions: conversions})
		require.NoError(t, err)
		r := l.newCrowdedRoom()
		for n := range moves + 1 {
			l.move(r.shared, r.players, n)
		}
		save := func(r *crowdedRoom[L]) uint64 {
			head, err := rooms.Save(t.Context(), "a", r)
			require.NoError(t, err)
			return head.Seq
		}
		first := save(r)
		require.Equal(t, first, save(r))
		state, err := rooms.Load(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, first, save(state.Value))
	})

	t.Run("reload", func(t *testing.T) {
		rooms, err := keep.Register(open(t, savepoint.Memory), keep.Kind[Room[L]]{Name: "room", Conversions: conversions})
		require.NoError(t, err)
		r, want := l.newRoom(), l.newRoom()
		for n := range moves {
			_, err := rooms.Save(t.Context(), "a", r)
			require.NoError(t, err)
			l.play(r, n)
			_, err = rooms.Reload(t.Context(), "a", r)
			require.NoError(t, err)
			l.play(r, n)
			l.play(want, n)
		}
		require.Equal(t, want.seen, r.seen)
		require.Equal(t, want.players, r.players)
	})
}
