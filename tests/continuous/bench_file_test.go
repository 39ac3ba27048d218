//go:build unix

package continuous_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// load appends to games and records the latency of each append.
type load struct {
	games
	mu   sync.Mutex
	took []float64 // ms
}

func (l *load) append(b testing.TB, n int) {
	note := make([]byte, 500)
	_, _ = rand.Read(note) // never fails
	began := time.Now()
	_, err := l.Append(context.Background(), fmt.Sprint("game-", n%5000), document.Transition{Action: "play", Update: map[string]any{"note": note}})
	assert.NoError(b, err)
	l.mu.Lock()
	l.took = append(l.took, time.Since(began).Seconds()*1000)
	l.mu.Unlock()
}

// write appends from several goroutines, each every 2 ms, until stop is called.
func (l *load) write(b testing.TB, writers int) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for n := w; ctx.Err() == nil; n++ {
				l.append(b, n*79)
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// p99 runs fn and returns the 99th percentile of the append latency while it ran.
func (l *load) p99(fn func()) float64 {
	l.mu.Lock()
	l.took = nil
	l.mu.Unlock()
	fn()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.took) == 0 {
		return 0
	}
	slices.Sort(l.took)
	return l.took[len(l.took)*99/100]
}

// BenchmarkBackupFile alternates between db.BackupFile and a plain, synced copy of the file, while
// 64 goroutines append. The file size is 50 MB, or BACKUP_MB. It reports median times, and the
// median p99 append latency during a copy, during a backup, and during one second with neither.
func BenchmarkBackupFile(b *testing.B) {
	for _, c := range []struct {
		name string
		rate int64
	}{{"writers", 0}, {"writers/rate=200MB", 200 << 20}} {
		b.Run(c.name, func(b *testing.B) { benchmarkBackupFile(b, c.rate) })
	}
}

func benchmarkBackupFile(b *testing.B, rate int64) {
	size, err := strconv.ParseInt(cmp.Or(os.Getenv("BACKUP_MB"), "50"), 10, 64)
	require.NoError(b, err)
	dir := b.TempDir()
	path := filepath.Join(dir, "games.db")
	l := load{games: openGames(b, path, savepoint.Options{BackupRate: rate})}
	fill := l.write(b, 256)
	for l.db.Stats().FileBytes < size<<20 {
		time.Sleep(10 * time.Millisecond)
	}
	fill()
	defer l.write(b, 64)()
	var times, p99 [3][]float64
	for b.Loop() {
		for i, fn := range []func(){
			func() { time.Sleep(time.Second) },
			func() { plainCopy(b, path, filepath.Join(dir, "copy.db")) },
			func() {
				_, err := l.db.BackupFile(b.Context(), filepath.Join(dir, "backup.db"))
				require.NoError(b, err)
			},
		} {
			began := time.Now()
			p99[i] = append(p99[i], l.p99(fn))
			times[i] = append(times[i], time.Since(began).Seconds())
		}
	}
	b.ReportMetric(median(times[1]), "copy-s")
	b.ReportMetric(median(times[2]), "backup-s")
	b.ReportMetric(median(p99[0]), "p99-alone-ms")
	b.ReportMetric(median(p99[1]), "p99-copy-ms")
	b.ReportMetric(median(p99[2]), "p99-backup-ms")
}
