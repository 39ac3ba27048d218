package growth

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// BenchmarkWithinCommits counts the commits a second of 20 rooms, which tick in turn, 50 times a
// second each, with a delay of 100 ms.
func BenchmarkWithinCommits(b *testing.B) {
	const rooms, ticks = 20, 1000
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		for _, watched := range []bool{false, true} {
			b.Run(fmt.Sprintf("%v/watched=%v", strategy, watched), func(b *testing.B) {
				ctx, k := b.Context(), cardKind()
				k.Strategy = strategy
				games := openGames(b, filepath.Join(b.TempDir(), "rooms.db"), savepoint.Options{}, k)
				cards := view.New(games, func(g *cardGame, _ string) int { return len(g.Table) })
				for i := range rooms {
					_, err := games.Append(ctx, gameID(i), joined{"ann"})
					require.NoError(b, err)
					if watched {
						go cards.Watch(ctx, gameID(i), "ann")(func(savepoint.State[int], error) bool { return true })
					}
				}
				before := games.DB().Stats().Groups
				for b.Loop() {
					began := time.Now()
					for i := range ticks {
						games.Go(ctx, gameID(i%rooms), played{i % 52}, savepoint.Within(100*time.Millisecond))
						time.Sleep(time.Until(began.Add(time.Duration(i+1) * time.Second / ticks)))
					}
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(games.DB().Stats().Groups-before)/float64(b.N), "commits/s")
				require.NoError(b, games.DB().Close())
			})
		}
	}
}
