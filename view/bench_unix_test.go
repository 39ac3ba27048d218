//go:build unix

package view_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// BenchmarkWatch measures a move until all watchers have seen it. Each watcher has a different
// name.
func BenchmarkWatch(b *testing.B) {
	for _, where := range []string{"memory", "file"} {
		for _, watchers := range []int{0, 1, 10, 200} {
			b.Run(fmt.Sprint(where, "/", watchers), func(b *testing.B) {
				path := savepoint.Memory
				if where == "file" {
					path = filepath.Join(b.TempDir(), "game.db")
				}
				db, err := savepoint.Open(path, nil)
				require.NoError(b, err)
				defer db.Close()
				games, err := savepoint.Register(db, savepoint.Kind[game]{Name: "game", Events: savepoint.Events[game]{"drawn": drawn{}}, Unrecorded: true})
				require.NoError(b, err)
				_, err = games.Append(b.Context(), "g", drawn{"p", 0})
				require.NoError(b, err)
				tables := view.New(games, func(g *game, _ string) int { return len(g.Hands["p"]) })
				var all, saw sync.WaitGroup
				ctx, cancel := context.WithCancel(b.Context())
				saw.Add(watchers)
				for i := range watchers {
					all.Go(func() {
						last := 0
						for seen, err := range tables.Watch(ctx, "g", fmt.Sprint("viewer ", i)) {
							for ; err == nil && last < seen.Value; last++ {
								saw.Done()
							}
						}
					})
				}
				saw.Wait()
				start := processorTime(b)
				b.ResetTimer()
				for i := range b.N {
					saw.Add(watchers)
					if _, err := games.Append(b.Context(), "g", drawn{"p", i}); err != nil {
						b.Fatal(err)
					}
					saw.Wait()
				}
				b.ReportMetric(float64((processorTime(b)-start).Microseconds())/float64(b.N), "cpu-µs/move")
				cancel()
				all.Wait()
			})
		}
	}
}

func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
