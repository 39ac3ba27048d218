package growth

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// eachAge runs a benchmark for each size of aged file. measure returns the cost of one iteration,
// which is also reported as a multiple of the cost with the youngest file.
func eachAge(b *testing.B, name string, measure func(b *testing.B, path string, finished int) cost) {
	var young cost
	for i, finished := range agedSizes() {
		b.Run(fmt.Sprint("finished=", finished), func(b *testing.B) {
			path := agedFile(b, finished)
			var sum cost
			for b.Loop() {
				c := measure(b, path, finished)
				sum = cost{sum.cpu + c.cpu, sum.read + c.read, sum.written + c.written}
			}
			mean := cost{sum.cpu / time.Duration(b.N), sum.read / int64(b.N), sum.written / int64(b.N)}
			reportCost(b, name, mean)
			b.ReportMetric(0, "ns/op")
			if i == 0 {
				young = mean
			} else if young.cpu > 0 && young.read > 0 {
				b.ReportMetric(float64(mean.cpu)/float64(young.cpu), "cpu-ratio")
				b.ReportMetric(float64(mean.read)/float64(young.read), "read-ratio")
			}
		})
	}
}

// serve starts like a server. It returns when the timers of all games in play are scheduled, the
// lobby has been listed, and a new game is stored.
func serve(tb testing.TB, path string, o savepoint.Options, k savepoint.Kind[cardGame]) *savepoint.Store[cardGame] {
	tb.Helper()
	ctx := context.Background()
	var scheduled sync.Map
	timer := k.Timer
	k.Timer = func(s *savepoint.State[cardGame]) (time.Time, savepoint.Event[cardGame]) {
		scheduled.Store(s.ID, true)
		return timer(s)
	}
	games := openGames(tb, path, o, k)
	go games.RunTimers(ctx) // Close stops it.
	lobby := listGames(tb, games, savepoint.ListOptions{Phase: "playing"})
	require.Greater(tb, len(lobby), inPlay)
	require.Contains(tb, lobby, forgotten)
	_, err := games.Append(ctx, fmt.Sprint("new-", time.Now().UnixNano()), joined{"ann"})
	require.NoError(tb, err)
	for _, id := range lobby {
		for _, ok := scheduled.Load(id); !ok; _, ok = scheduled.Load(id) {
			time.Sleep(time.Millisecond)
		}
	}
	return games
}

func listGames(tb testing.TB, games *savepoint.Store[cardGame], o savepoint.ListOptions) (ids []string) {
	tb.Helper()
	for h, err := range games.List(context.Background(), o) {
		require.NoError(tb, err)
		ids = append(ids, h.ID)
	}
	return ids
}

// costOfStart measures serve, and closes the database.
func costOfStart(b *testing.B, path string, clean bool) cost {
	var games *savepoint.Store[cardGame]
	c := costOf(b, func() { games = serve(b, path, savepoint.Options{}, cardKind()) })
	require.Equal(b, clean, games.DB().OpenReport().Clean)
	require.NoError(b, games.DB().Close())
	return c
}

// BenchmarkCleanStart measures a start after Close.
func BenchmarkCleanStart(b *testing.B) {
	eachAge(b, "start", func(b *testing.B, path string, _ int) cost { return costOfStart(b, path, true) })
}

// BenchmarkStartAfterKill measures a start after a server was killed.
func BenchmarkStartAfterKill(b *testing.B) {
	eachAge(b, "start", func(b *testing.B, path string, finished int) cost {
		server := exec.Command(os.Args[0], "-test.run=^TestServerToKill$")
		server.Env = append(os.Environ(), "GROWTH_FILE="+path, fmt.Sprint("GROWTH_FINISHED=", finished))
		out, err := server.StdoutPipe()
		require.NoError(b, err)
		require.NoError(b, server.Start())
		line, _ := bufio.NewReader(out).ReadString('\n')
		require.NoError(b, server.Process.Kill())
		require.Error(b, server.Wait())
		require.Equal(b, "ready\n", line)
		return costOfStart(b, path, false)
	})
}

// TestServerToKill is the child process of BenchmarkStartAfterKill. It makes 3,000 moves, which is
// nearly the most that the stored list of games in play can be behind.
func TestServerToKill(t *testing.T) {
	finished, err := strconv.Atoi(os.Getenv("GROWTH_FINISHED"))
	if err != nil {
		t.Skip("only BenchmarkStartAfterKill runs this")
	}
	games := serve(t, os.Getenv("GROWTH_FILE"), savepoint.Options{}, cardKind())
	for range 30 {
		moveInPlay(t, games, finished)
	}
	fmt.Println("ready")
	time.Sleep(time.Minute)
}

// BenchmarkBackgroundWork measures everything after a start, until the first passes of verification
// and retention have ended. They begin after a minute and are paced, so it takes minutes; -short
// does not wait for them. The scrub is off: it follows its own schedule, which a restart does not
// change.
func BenchmarkBackgroundWork(b *testing.B) {
	eachAge(b, "background", func(b *testing.B, path string, _ int) cost {
		o := savepoint.Options{ScrubEvery: -1, Retention: savepoint.RetentionPolicy{MaxRecords: 10_000}}
		games := openGames(b, path, o, cardKind())
		_, err := games.DB().Retain(context.Background()) // A year-old server has already applied its retention policy.
		require.NoError(b, err)
		require.NoError(b, games.DB().Close())

		games = serve(b, path, o, cardKind())
		c := costOf(b, func() {
			for ; !testing.Short(); time.Sleep(time.Second) {
				if s := games.DB().Stats(); s.Verification.Passes > 0 && s.Retention.Passes > 0 {
					break
				}
			}
		})
		require.NoError(b, games.DB().Close())
		return c
	})
}

// BenchmarkLabelAfterVersionBump measures the first List by label of a process, at the first and
// the second start of a new version. The first one has to rebuild every game, because it does not
// give the background a head start.
func BenchmarkLabelAfterVersionBump(b *testing.B) {
	k := cardKind()
	k.Version = savepoint.V(1, 0, 0)
	var loaded atomic.Int64
	k.Labels = func(g *cardGame) []string {
		loaded.Add(1)
		return g.Players
	}
	eachAge(b, "second", func(b *testing.B, path string, _ int) (c cost) {
		k.Version.Minor++
		for _, start := range []string{"first", "second"} {
			games := openGames(b, path, savepoint.Options{NoVerify: true}, k)
			c = costOf(b, func() { require.Len(b, listGames(b, games, savepoint.ListOptions{Label: "p7"}), 10) })
			b.ReportMetric(c.cpu.Seconds()*1e3, start+"-cpu-ms")
			b.ReportMetric(float64(loaded.Swap(0)), start+"-games-loaded")
			require.NoError(b, games.DB().Close())
		}
		return c
	})
}

// BenchmarkStartAfterMigration measures the first start of a version that has a migration.
func BenchmarkStartAfterMigration(b *testing.B) {
	eachAge(b, "start", func(b *testing.B, path string, _ int) cost {
		k := migratedKind()
		var games *savepoint.Store[cardGame]
		c := costOf(b, func() { games = serve(b, path, savepoint.Options{}, k) })
		require.NoError(b, games.DB().Close())
		return c
	})
}
