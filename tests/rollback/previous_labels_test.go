//go:build slow

package rollback_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests that each release lists by its own labels after a rollback.

func labeled(strategy sp.Strategy, phases bool, label string) sp.Kind[pot] {
	k := potKind(strategy)
	k.Labels = func(*pot) []string { return []string{label} }
	if !phases {
		k.Phase, k.Legal, k.Final = nil, nil, nil
	}
	return k
}

func TestLabels_AfterARollback(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		for _, c := range []struct{ phases, large, abandoned bool }{
			{phases: true}, {phases: true, large: true}, {large: true}, {phases: true, abandoned: true}, {phases: true, large: true, abandoned: true},
		} {
			t.Run(fmt.Sprintf("%v %+v", strategy, c), func(t *testing.T) {
				long.OneIn(t, 5)
				t.Parallel()
				ctx, path := t.Context(), shortPath(t)
				start := func(label string) *sp.Store[pot] {
					db := openServed(t, path)
					if c.large { // List then stores the labels that it computes.
						bridge.Of(db).SetLargeKind(1)
					}
					return must(sp.Register(db, labeled(strategy, c.phases, label)))
				}
				all := []string{"finished", "late", "new", "untouched"}
				expect := func(games *sp.Store[pot], own, other string) {
					t.Helper()
					assert.ElementsMatch(t, all, dbtest.ListIDs(t, games, sp.ListOptions{Label: own}))
					assert.Empty(t, dbtest.ListIDs(t, games, sp.ListOptions{Label: other}))
					requireSound(t, games, all...)
					require.NoError(t, games.DB().Close())
				}
				finish(t, start("open"), "untouched", bet{})
				games := start("full")
				must(games.Append(ctx, "new", bet{}))
				must(games.Append(ctx, "finished", bet{Stage: "over"}))
				rollBack(t, path, cli.Kind(labeled(strategy, c.phases, "open")))
				must(games.Append(ctx, "late", bet{}))
				if c.abandoned {
					command(t, 0, []string{"migrate", path, "-yes"})
					expect(games, "full", "open")
					expect(start("full"), "full", "open")
					return
				}
				assert.ElementsMatch(t, all, dbtest.ListIDs(t, games, sp.ListOptions{Label: "full"}))
				require.NoError(t, games.DB().Close())
				for range 2 {
					expect(start("open"), "open", "full")
				}
			})
		}
	}
}

// The faulty release takes a game in play for finished.
func TestLabels_FaultyPhase(t *testing.T) {
	path, faulty := shortPath(t), potKind(sp.Hybrid)
	faulty.Phase = func(p *pot) string { return []string{"", "over"}[p.Chips] }
	games := served(t, path, faulty)
	must(games.Append(t.Context(), "g", bet{N: 1}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	assert.Equal(t, map[string]int64{"": 1}, must(old.DB().Kinds(t.Context()))[0].Phases)
	requireSound(t, old, "g")
}
