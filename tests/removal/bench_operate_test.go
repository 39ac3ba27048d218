package removal_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/metrics"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// BenchmarkDB_Vacuum vacuums a file while 64 goroutines write. The file size is 50 MB unless
// VACUUM_MB is set. paused-ms is how long writers waited at the end of a vacuum, and slowest-ms is
// the slowest write during it.
func BenchmarkDB_Vacuum(b *testing.B) {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("VACUUM_MB"), "50"))
	require.NoError(b, err)
	ctx, stop := context.WithCancel(b.Context())
	db := dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), nil)
	s := counter.Register(b, db)
	note := noteOf(1 << 20)
	for i := range size * 100 {
		at := rand.IntN(len(note) - 10_000)
		s.Go(ctx, fmt.Sprint(i%5000), counter.Counted{By: 1, Card: fmt.Sprint(i), Note: note[at : at+10_000]})
	}
	require.NoError(b, db.Flush(ctx))
	var all sync.WaitGroup
	var slowest atomic.Int64
	for w := range 64 {
		all.Go(func() {
			for n := w; ctx.Err() == nil; n++ {
				start := time.Now()
				_, err := s.Append(context.Background(), fmt.Sprint(n%5000), counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
				assert.NoError(b, err)
				if took := int64(time.Since(start)); took > slowest.Load() {
					slowest.Store(took)
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	paused, after := time.Duration(0), int64(0)
	for b.Loop() {
		report, err := db.Vacuum(ctx)
		require.NoError(b, err)
		paused, after = max(paused, report.Paused), report.After
	}
	b.ReportMetric(float64(paused.Microseconds())/1000, "paused-ms")
	b.ReportMetric(float64(slowest.Load())/1e6, "slowest-ms")
	b.ReportMetric(float64(after>>20), "MB")
	stop()
	all.Wait()
}

// BenchmarkWritePrometheus measures one scrape of a database.
func BenchmarkWritePrometheus(b *testing.B) {
	db := dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), nil)
	_, err := counter.Register(b, db).Append(b.Context(), "g", counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
	require.NoError(b, err)
	for b.Loop() {
		require.NoError(b, metrics.WritePrometheus(io.Discard, db))
	}
}
