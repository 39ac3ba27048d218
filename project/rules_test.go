//go:build slow

package project_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// wonByEve is Won with a changed rule.
type wonByEve Won

func (wonByEve) Apply(g *Game, _ savepoint.Meta) error { g.Winner = "eve"; return nil }

func TestWinnerAt_ChangedRule(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
	k := savepoint.Kind[Game]{Name: "game", Events: savepoint.Events[Game]{"won": Won{}}, Unrecorded: true, Final: []string{"over"}}
	k.Phase = func(g *Game) string {
		if g.Winner == "" {
			return "playing"
		}
		return "over"
	}
	games := must(savepoint.Register(openWith(t, path, savepoint.Options{}), k))
	for id, winners := range map[string][]string{
		"plain": {"ann"}, "later events": {"ann", "bob", "cy"}, "deleted": {"ann", "bob", "cy"}, "reopened": {"ann", "", ""},
	} {
		for _, player := range winners {
			must(games.Append(ctx, id, Won{player}))
		}
	}
	must(games.Delete(ctx, "deleted"))
	must(games.Update(ctx, "one write", func(m *savepoint.Machine[Game]) error { return m.Append(Won{"ann"}, Won{"bob"}) }))
	must(games.Update(ctx, "deleted at once", func(m *savepoint.Machine[Game]) error {
		require.NoError(t, m.Append(Won{"ann"}))
		return m.Delete()
	}))
	require.NoError(t, games.DB().Close())

	k.Version, k.Events = savepoint.V(1, 1, 0), savepoint.Events[Game]{"won": wonByEve{}}
	k.ReplaysFrom = k.Version
	games = must(savepoint.Register(openWith(t, path, savepoint.Options{}), k))
	for id, want := range map[string][]string{
		"plain": {"ann"}, "later events": {"ann", "cy"}, "deleted": {"ann", "cy"}, "reopened": {"ann", ""},
		"one write": {"bob"}, "deleted at once": {"ann"},
	} {
		var got []string
		for r, err := range games.DB().Events(ctx, "game", id, savepoint.EventRange{}) {
			require.NoError(t, err)
			player, ok, err := winnerAt(ctx, games, r)
			require.NoError(t, err, id)
			if ok {
				got = append(got, player)
			}
		}
		assert.Equal(t, want, got, id)
	}
}
