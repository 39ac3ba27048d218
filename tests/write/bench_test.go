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
	"github.com/liap-tui/savepoint/tests/internal/table"
)

func BenchmarkView(b *testing.B) {
	db := dbtest.Open(b, savepoint.Memory, nil)
	s := table.Register(b, db)
	ctx := context.Background()
	for i := range 1000 {
		_, err := s.Append(ctx, fmt.Sprintf("g-%d", i), table.Deal())
		require.NoError(b, err)
	}
	read := func(*savepoint.State[table.State]) error { return nil }
	b.ReportAllocs()
	for b.Loop() {
		if err := s.View(ctx, "g-500", read); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkAppend measures a durable append of one event of about 120 bytes, with 1 to 512 writers
// and 10,000 cached machines.
func BenchmarkAppend(b *testing.B) {
	const machines = 10000
	ids := make([]string, machines)
	for i := range ids {
		ids[i] = fmt.Sprintf("g-%05d", i)
	}
	for i := range 8 {
		writers, journal, name := []int{1, 8, 64, 512}[i/2], int64(-1), "none"
		if i%2 == 1 {
			journal, name = 32<<20, "32MiB"
		}
		b.Run(fmt.Sprintf("writers=%d/journal=%s", writers, name), func(b *testing.B) {
			db := dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), &savepoint.Options{Journal: journal})
			s := counter.Register(b, db)
			ctx := context.Background()
			var acks []*savepoint.Ack
			for _, id := range ids {
				acks = append(acks, s.Go(ctx, id, counter.Counted{By: 1, Card: "7H", Note: counter.LongNote}))
			}
			for _, a := range acks {
				require.NoError(b, a.Err())
			}
			b.ReportAllocs()
			b.ResetTimer()
			var next atomic.Int64
			var wg sync.WaitGroup
			for w := range writers {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(uint64(w), 1))
					for next.Add(1) <= int64(b.N) {
						if _, err := s.Append(ctx, ids[r.IntN(machines)], counter.Counted{By: 1, Card: "7H", Note: counter.LongNote}); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
		})
	}
}

// BenchmarkRebuild rebuilds a machine's state from the file: from its latest snapshot alone, from a
// snapshot and 90 records, from its initial state and 249 records, and from a snapshot and 90
// records of an older version.
func BenchmarkRebuild(b *testing.B) {
	ctx := context.Background()
	up := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	kind := func(version uint16, policy savepoint.SnapshotPolicy) savepoint.Kind[counter.State] {
		k := savepoint.Kind[counter.State]{Name: "counter", Version: savepoint.V(version, 0, 0), Snapshot: policy,
			Events: savepoint.Events[counter.State]{"counted": counter.Counted{}}}
		if version > 1 {
			from, to := savepoint.V(1, 0, 0), savepoint.V(version, 0, 0)
			k.Migrations = []savepoint.Migration{{From: from, To: to, Up: up}, {From: from, To: to, Event: "counted", Up: up}}
		}
		return k
	}
	for _, c := range []struct {
		name    string
		policy  savepoint.SnapshotPolicy
		version uint16
		at      savepoint.Point
	}{
		{"snapshot", savepoint.SnapshotPolicy{Events: 100}, 1, savepoint.Latest()},
		{"tail", savepoint.SnapshotPolicy{Events: 100}, 1, savepoint.AtSeq(190)},
		{"log", savepoint.SnapshotPolicy{Events: -1, Every: -1}, 1, savepoint.AtSeq(249)},
		{"older", savepoint.SnapshotPolicy{Events: 100}, 2, savepoint.AtSeq(190)},
	} {
		b.Run(c.name, func(b *testing.B) {
			path := filepath.Join(b.TempDir(), "game.db")
			db := dbtest.Open(b, path, nil)
			s, err := savepoint.Register(db, kind(1, c.policy))
			require.NoError(b, err)
			var last *savepoint.Ack
			for range 250 {
				last = s.Go(ctx, "g", counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
			}
			require.NoError(b, last.Err())
			require.NoError(b, db.Close())
			db = dbtest.Open(b, path, &savepoint.Options{ReadOnly: true})
			s, err = savepoint.Register(db, kind(c.version, c.policy))
			require.NoError(b, err)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.At(ctx, "g", c.at); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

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
