//go:build unix

package read_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// BenchmarkStore_List creates a million rooms in memory, which takes minutes, and reports the CPU
// time of the first List by phase. It then lists 20 rooms with filters that match all, some and
// almost none of them.
func BenchmarkStore_List(b *testing.B) { benchmarkLists(b, savepoint.Memory) }

// BenchmarkStore_List_File is BenchmarkStore_List for a reopened file. It measures the first List
// both during the checks that follow Open and after they have finished.
func BenchmarkStore_List_File(b *testing.B) { benchmarkLists(b, filepath.Join(b.TempDir(), "game.db")) }

func benchmarkLists(b *testing.B, path string) {
	c, n := dbtest.NewClock(), 1_000_000
	if testing.Short() {
		n = 10_000
	}
	o := savepoint.Options{Now: c.Now, NoVerify: true, RetainEvery: -1}
	db, s := lobby.Open(b, path, o, lobby.Kind(savepoint.EventSourced))
	var last *savepoint.Ack
	for i := range n {
		c.Turn(time.Millisecond)
		last = s.Go(b.Context(), fmt.Sprintf("room-%08d", i), lobby.Entered{Player: fmt.Sprint("p", i%(n/10))})
		if i == n/2 {
			require.NoError(b, last.Err())
			_, err := s.Append(b.Context(), fmt.Sprintf("room-%08d", i-1000), lobby.Begun{})
			require.NoError(b, err)
		}
	}
	require.NoError(b, last.Err())
	firstList := func(settled bool) time.Duration {
		if path != savepoint.Memory { // reopen to empty the cache
			require.NoError(b, db.Close())
			db, s = lobby.Open(b, path, o, lobby.Kind(savepoint.EventSourced))
		}
		for busy := settled; busy; {
			before := dbtest.ProcessorTime(b)
			time.Sleep(200 * time.Millisecond)
			busy = dbtest.ProcessorTime(b)-before > 20*time.Millisecond
		}
		before := dbtest.ProcessorTime(b)
		for _, err := range s.List(b.Context(), savepoint.ListOptions{Phase: "playing", Limit: 20}) {
			require.NoError(b, err)
		}
		return dbtest.ProcessorTime(b) - before
	}
	now, first := c.Now(), firstList(false)
	settled := first
	if path != savepoint.Memory {
		settled = firstList(true)
	}
	for _, q := range []struct {
		name string
		o    savepoint.ListOptions
	}{
		{"the newest", savepoint.ListOptions{Newest: true}},
		{"the newest of a player", savepoint.ListOptions{Label: "player:p7", Newest: true}},
		{"the rare phase", savepoint.ListOptions{Phase: "playing"}},
		{"the common phase", savepoint.ListOptions{Phase: "waiting"}},
		{"a player", savepoint.ListOptions{Label: "player:p77"}},
		{"open and playing", savepoint.ListOptions{Label: "open", Phase: "playing"}},
		{"idle, nearly all", savepoint.ListOptions{Until: now.Add(-time.Second)}},
		{"idle, none", savepoint.ListOptions{Until: now.Add(-time.Hour)}},
		{"open and idle, few", savepoint.ListOptions{Label: "open", Phase: "waiting", Until: now.Add(10*time.Millisecond - time.Duration(n)*time.Millisecond)}},
		{"written to lately, few", savepoint.ListOptions{Since: now.Add(-10 * time.Millisecond)}},
	} {
		q.o.Limit = 20
		found := 0
		list := func() {
			found = 0
			for _, err := range s.List(b.Context(), q.o) {
				require.NoError(b, err)
				found++
			}
		}
		b.Run(q.name, func(b *testing.B) {
			for b.Loop() {
				list()
			}
			b.ReportMetric(float64(found), "machines")
			b.ReportMetric(first.Seconds(), "first-cpu-s")
			b.ReportMetric(settled.Seconds(), "settled-cpu-s")
		})
	}
	require.NoError(b, db.Close())
}
