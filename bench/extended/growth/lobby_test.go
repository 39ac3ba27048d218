package growth

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// BenchmarkLobbyAfterMigration measures the first lobby of a version that has a migration. The
// metric "rebuilt" counts finished games.
func BenchmarkLobbyAfterMigration(b *testing.B) {
	sizes := []int{3000, 30_000}
	if testing.Short() {
		sizes = []int{1000}
	}
	for _, finished := range sizes {
		b.Run(fmt.Sprintf("finished=%d", finished), func(b *testing.B) {
			var rebuilt atomic.Int64
			k := migratedKind()
			k.Validate = func(g *cardGame) error {
				if g.Over {
					rebuilt.Add(1)
				}
				return nil
			}
			var seconds float64
			for b.Loop() {
				games := openGames(b, agedFile(b, finished), savepoint.Options{}, k)
				seconds += costOf(b, func() {
					require.Len(b, listGames(b, games, savepoint.ListOptions{Phase: "playing"}), inPlay+1)
				}).cpu.Seconds()
				require.NoError(b, games.DB().Close())
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(seconds*1e3/float64(b.N), "lobby-cpu-ms")
			b.ReportMetric(float64(rebuilt.Load())/float64(b.N), "rebuilt")
		})
	}
}
