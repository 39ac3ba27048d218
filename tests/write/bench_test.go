package write_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// BenchmarkDB_Update_Transfers writes to two machines atomically, from many goroutines. runs/op is
// the number of times that the callback runs per Update.
func BenchmarkDB_Update_Transfers(b *testing.B) {
	for _, c := range []struct {
		writers, machines int
		ordered           bool
	}{{1, 1000, false}, {32, 1000, false}, {32, 4, false}, {1000, 4, false}, {1000, 4, true}} {
		b.Run(fmt.Sprintf("writers=%d/machines=%d/ordered=%v", c.writers, c.machines, c.ordered), func(b *testing.B) {
			db := dbtest.Open(b, savepoint.Memory, nil)
			s := counter.Register(b, db)
			var runs, left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var all sync.WaitGroup
			for range c.writers {
				all.Go(func() {
					for left.Add(-1) >= 0 {
						x, y := rand.IntN(c.machines), rand.IntN(c.machines)
						if c.ordered {
							x, y = min(x, y), max(x, y)
						}
						if err := db.Update(context.Background(), func(tx *savepoint.Tx) error {
							runs.Add(1)
							for _, id := range []int{x, y} {
								m, err := s.In(tx, fmt.Sprint(id))
								if err != nil {
									return err
								}
								if err := m.Append(counter.Counted{By: 1, Card: "7H", Note: ""}); err != nil {
									return err
								}
							}
							return nil
						}); err != nil {
							b.Error(err)
						}
					}
				})
			}
			all.Wait()
			b.ReportMetric(float64(runs.Load())/float64(b.N), "runs/op")
		})
	}
}

// BenchmarkOldMoment rebuilds a game of 100,000 moves at points throughout its log, both with the
// default snapshots and with only the latest ten.
func BenchmarkOldMoment(b *testing.B) {
	const moves = 100_000
	for _, keep := range []int{0, 10} {
		b.Run(fmt.Sprint("Keep=", keep), func(b *testing.B) {
			s := counter.Register(b, dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), &savepoint.Options{Snapshot: savepoint.SnapshotPolicy{Keep: keep}}))
			var last *savepoint.Ack
			for range moves {
				last = s.Go(b.Context(), "g", counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
			}
			require.NoError(b, last.Err())
			var slowest time.Duration
			for seq := uint64(0); b.Loop(); {
				seq = (seq + 61_803) % moves
				start := time.Now()
				_, err := s.At(b.Context(), "g", savepoint.AtSeq(seq))
				require.NoError(b, err)
				slowest = max(slowest, time.Since(start))
			}
			b.ReportMetric(slowest.Seconds()*1000, "slowest-ms")
		})
	}
}
