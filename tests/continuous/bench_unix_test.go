//go:build unix

package continuous_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

// appendFor appends from 64 goroutines for the duration d, and returns the records per second.
func (g games) appendFor(b testing.TB, d time.Duration) float64 {
	var all sync.WaitGroup
	var counts [64]int
	began := time.Now()
	for w := range counts {
		all.Go(func() {
			for time.Since(began) < d {
				if _, err := g.Append(context.Background(), fmt.Sprint("game-", w, "-", counts[w]%50), document.Transition{Action: "play", Update: map[string]any{"move": counts[w]}}); err != nil {
					b.Error(err)
					return
				}
				counts[w]++
			}
		})
	}
	all.Wait()
	n := 0
	for _, c := range counts {
		n += c
	}
	return float64(n) / time.Since(began).Seconds()
}

func median(x []float64) float64 {
	slices.Sort(x)
	return x[len(x)/2]
}

// processorTime returns the CPU time that the process has used so far.
func processorTime(b testing.TB) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkContinuous_Appends compares appends from 64 goroutines with and without a continuous
// backup, in paired runs. It measures the throughput and the CPU time per append, until all of them
// are in the backup. BACKUP_TARGET sets the backup's directory, which may be on another disk.
func BenchmarkContinuous_Appends(b *testing.B) {
	dir := b.TempDir()
	off := openGames(b, filepath.Join(dir, "off.db"), savepoint.Options{NoVerify: true})
	on := openGames(b, filepath.Join(dir, "on.db"), savepoint.Options{NoVerify: true, Backup: backup.Options{Target: backup.Dir(filepath.Join(cmp.Or(os.Getenv("BACKUP_TARGET"), dir), "backup"))}})
	on.stored(b)
	_, err := off.db.BackupFile(b.Context(), filepath.Join(dir, "copy.db")) // grows the journal, as a full copy does
	require.NoError(b, err)
	for _, g := range []games{off, on, off, on} {
		g.appendFor(b, time.Second)
	}
	on.stored(b)
	var rates, times, fast []float64
	for i := 0; b.Loop(); i++ {
		var rate, used [2]float64
		for k := range 2 {
			which := (i + k) % 2
			before := processorTime(b)
			rate[which] = []games{off, on}[which].appendFor(b, 700*time.Millisecond)
			time.Sleep(600 * time.Millisecond) // for the checkpoint, and for the backup
			used[which] = float64(processorTime(b)-before) / rate[which]
		}
		rates, times, fast = append(rates, rate[1]/rate[0]), append(times, used[1]/used[0]), append(fast, rate[1])
	}
	b.ReportMetric(median(rates), "rate-ratio")
	b.ReportMetric(median(times), "processor-ratio")
	b.ReportMetric(median(fast), "appends/s")
}

// BenchmarkCopy compares a full copy and a restore with a plain, synced copy of the file.
func BenchmarkCopy(b *testing.B) {
	dir := b.TempDir()
	path := filepath.Join(dir, "games.db")
	g := openGames(b, path, savepoint.Options{})
	for g.db.Stats().FileBytes < 100<<20 {
		g.appendFor(b, time.Second)
	}
	require.NoError(b, g.db.Close())
	info, err := os.Stat(path)
	require.NoError(b, err)
	var cp, first, again, restore []float64
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		plainCopy(b, path, filepath.Join(dir, "copy.db"))
		cp = append(cp, time.Since(began).Seconds())

		target := backup.Dir(filepath.Join(dir, fmt.Sprint("backup", i)))
		for _, times := range []*[]float64{&first, &again} {
			g := openGames(b, path, savepoint.Options{Backup: backup.Options{Target: target, Every: time.Nanosecond}})
			opened := time.Now()
			for g.db.Stats().Continuous.Copies == 0 {
				time.Sleep(time.Millisecond)
			}
			*times = append(*times, time.Since(opened).Seconds())
			require.NoError(b, g.db.Close())
		}
		began = time.Now()
		r, err := backup.Restore(b.Context(), target, filepath.Join(dir, "restored.db"), backup.Moment{})
		require.NoError(b, err)
		restore = append(restore, time.Since(began).Seconds())
		b.Logf("%+v", r)
		require.NoError(b, os.Remove(filepath.Join(dir, "restored.db")))
		require.NoError(b, os.RemoveAll(filepath.Join(dir, fmt.Sprint("backup", i))))
	}
	b.ReportMetric(float64(info.Size())/1e6, "MB")
	b.ReportMetric(median(cp), "cp-s")
	b.ReportMetric(median(first), "first-s")
	b.ReportMetric(median(again), "again-s")
	b.ReportMetric(median(restore), "restore-s")
}

func plainCopy(b testing.TB, from, to string) {
	src, err := os.Open(from)
	require.NoError(b, err)
	defer src.Close()
	dst, err := os.Create(to)
	require.NoError(b, err)
	defer dst.Close()
	_, err = io.Copy(struct{ io.Writer }{dst}, src)
	require.NoError(b, err)
	require.NoError(b, dst.Sync())
}
