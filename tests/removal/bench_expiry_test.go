package removal_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// BenchmarkPurgeAfter purges finished games of 10 events each, in one pass without pauses, while 64
// goroutines play 5,000 other games. There are 2,000 finished games unless PURGE_GAMES is set.
// slowest-ms is the slowest move during the pass, and before-ms that of the second before it.
func BenchmarkPurgeAfter(b *testing.B) {
	games, err := strconv.Atoi(cmp.Or(os.Getenv("PURGE_GAMES"), "2000"))
	require.NoError(b, err)
	for range b.N {
		purgeDuringPlay(b, games)
	}
}

func purgeDuringPlay(b *testing.B, games int) {
	const players, inPlay = 64, 5000
	b.StopTimer()
	ctx := b.Context()
	db := dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), &savepoint.Options{RetainEvery: -1})
	s, err := savepoint.Register(db, expiring(savepoint.RetentionPolicy{PurgeAfter: time.Millisecond}))
	require.NoError(b, err)
	id := func(n int) string { return fmt.Sprintf("%08x", uint32(n)*2654435761) } // as scattered as random IDs
	for n := range games {
		for range 9 {
			s.Go(ctx, id(inPlay+n), tally.Added{N: 1})
		}
		s.Go(ctx, id(inPlay+n), &tally.Turned{To: "end"})
		if n%300 == 0 || n == games-1 {
			require.NoError(b, db.Flush(ctx))
		}
	}
	_, err = db.Retain(ctx) // The games start to age.
	require.NoError(b, err)

	var playing sync.WaitGroup
	var stage, moves atomic.Int64 // before, during and after the pass
	var slowest [2][players]time.Duration
	for p := range players {
		playing.Go(func() {
			for n := p; stage.Load() < 2; n += players {
				start := time.Now()
				_, err := s.Append(ctx, id(n%inPlay), tally.Added{N: 1})
				during := min(stage.Load(), 1)
				slowest[during][p] = max(slowest[during][p], time.Since(start))
				moves.Add(during)
				assert.NoError(b, err)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	time.Sleep(time.Second)
	stage.Store(1)
	b.StartTimer()
	rep, err := db.Retain(ctx)
	b.StopTimer()
	stage.Store(2)
	playing.Wait()
	require.NoError(b, err)
	require.Equal(b, games, rep.Purged)
	require.NoError(b, db.Close())
	b.ReportMetric(slices.Max(slowest[0][:]).Seconds()*1000, "before-ms")
	b.ReportMetric(slices.Max(slowest[1][:]).Seconds()*1000, "slowest-ms")
	b.ReportMetric(float64(moves.Load())/rep.Took.Seconds(), "moves/s")
}
