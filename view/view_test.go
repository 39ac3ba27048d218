package view_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

type game struct{ Hands map[string][]int }

type drawn struct {
	Player string
	Card   int
}

func (e drawn) Apply(g *game, _ savepoint.Meta) error {
	if g.Hands == nil {
		g.Hands = map[string][]int{}
	}
	g.Hands[e.Player] = append(g.Hands[e.Player], e.Card)
	return nil
}

type table struct {
	Mine  []int
	Cards int
}

func see(g *game, viewer string) table {
	t := table{Mine: g.Hands[viewer]}
	for _, h := range g.Hands {
		t.Cards += len(h)
	}
	return t
}

func register(t *testing.T, db *savepoint.DB) (*savepoint.Store[game], *view.View[game, table]) {
	games, err := savepoint.Register(db, savepoint.Kind[game]{Name: "game", Events: savepoint.Events[game]{"drawn": drawn{}}, Unrecorded: true})
	require.NoError(t, err)
	return games, view.New(games, see)
}

// TestView_Watch has 50 viewers watch while cards are drawn. Each sees only their own cards, never
// sees an older state after a newer one, and ends at the latest state. A view is also unchanged
// after the file is reopened.
func TestView_Watch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	games, tables := register(t, db)
	_, err = games.Append(t.Context(), "g", drawn{"p0", 0})
	require.NoError(t, err)
	const cards = 150
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all sync.WaitGroup
	for i := range 30 {
		all.Go(func() {
			me, last := fmt.Sprint("p", i%10), -1
			for seen, err := range tables.Watch(ctx, "g", me) {
				if !assert.NoError(t, err) || !assert.Greater(t, seen.Value.Cards, last) {
					return
				}
				last = seen.Value.Cards
				if slices.ContainsFunc(seen.Value.Mine, func(c int) bool { return c%10 != i%10 }) {
					t.Errorf("%s was shown the cards %d", me, seen.Value.Mine)
				}
				if last == cards {
					return
				}
			}
		})
	}
	for c := 1; c < cards; c++ {
		_, err := games.Append(t.Context(), "g", drawn{fmt.Sprint("p", c%10), c})
		require.NoError(t, err)
	}
	all.Wait()
	before, err := tables.Load(t.Context(), "g", "p3")
	require.NoError(t, err)
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	_, tables = register(t, db)
	after, err := tables.Load(t.Context(), "g", "p3")
	require.NoError(t, err)
	assert.Equal(t, before, after)
	past, err := tables.At(t.Context(), "g", "p3", savepoint.AtSeq(4))
	require.NoError(t, err)
	assert.Equal(t, table{Mine: []int{3}, Cards: 4}, past.Value)
}

// TestView_Watch_Compacted checks that a slow watcher receives the latest state even if the records
// that it missed have been compacted.
func TestView_Watch_Compacted(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	games, tables := register(t, db)
	draw := func(from, to int) {
		for c := from; c < to; c++ {
			_, err := games.Append(t.Context(), "g", drawn{"ann", c})
			require.NoError(t, err)
		}
	}
	draw(0, 2)
	var got []int
	for seen, err := range tables.Watch(t.Context(), "g", "ann") {
		require.NoError(t, err)
		if got = append(got, seen.Value.Cards); seen.Value.Cards == 9 {
			break
		}
		draw(2, 9)
		_, err := games.Compact(t.Context(), "g", savepoint.AtSeq(8))
		require.NoError(t, err)
	}
	assert.Equal(t, []int{2, 9}, got)
}
