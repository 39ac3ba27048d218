package growth

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

var restartGames = flag.Int("finished", 0, "run BenchmarkRestart with this `number` of finished games")

// BenchmarkRestart measures how long players wait after a restart. Unlike the other benchmarks it
// reports elapsed time, from the call of Open until each of these has happened in turn: the kind is
// registered, a move is stored, the lobby is listed, and a new game is stored.
func BenchmarkRestart(b *testing.B) {
	finished := *restartGames
	if finished == 0 {
		finished = agedSizes()[1]
	}

	b.Run("unchanged", func(b *testing.B) {
		path := agedFile(b, finished)
		timeRestarts(b, func() string { return path }, finished, cardKind())
	})
	b.Run("new-program", func(b *testing.B) {
		k := cardKind()
		k.Labels = func(g *cardGame) []string { return g.Players } // Another function makes it another program.
		timeRestarts(b, func() string { return agedFile(b, finished) }, finished, k)
	})
	b.Run("migration", func(b *testing.B) {
		timeRestarts(b, func() string { return agedFile(b, finished) }, finished, migratedKind())
	})
}

// timeRestarts starts a server in each iteration, on the file whose path is returned by file.
func timeRestarts(b *testing.B, file func() string, finished int, k savepoint.Kind[cardGame]) {
	total := map[string]time.Duration{}
	for b.Loop() {
		path := file()
		began := time.Now()
		games := openGames(b, path, savepoint.Options{}, k)
		total["open"] += time.Since(began)
		_, err := games.Append(b.Context(), gameID(finished), played{1})
		total["move"] += time.Since(began)
		require.NoError(b, err)
		lobby := listGames(b, games, savepoint.ListOptions{Phase: "playing"})
		total["lobby"] += time.Since(began)
		require.Contains(b, lobby, forgotten)
		_, err = games.Append(b.Context(), fmt.Sprint("new-", len(lobby)), joined{"ann"})
		total["new-game"] += time.Since(began)
		require.NoError(b, err)
		if games.DB().OpenReport().Check.Whole {
			b.Log("the file is so small that Open has checked all of it")
		}
		require.NoError(b, games.DB().Close())
	}
	b.ReportMetric(0, "ns/op")
	for name, d := range total {
		b.ReportMetric(d.Seconds()*1e3/float64(b.N), name+"-ms")
	}
}
