package postgres_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// BenchmarkAppend compares a shard with handwritten SQL and with a file:
//
//	go test -run '^$' -bench Append -benchtime 7x .
//
// In each of the 7 rounds, the contenders take turns of half a second, or 20 ms with -short. The
// tables at the end show the medians of the rounds. Both the server and the file keep their data in
// TMPDIR.
func BenchmarkAppend(b *testing.B) {
	if binaries() == "" {
		b.Skip("PostgreSQL is not installed")
	}
	c, err := newCluster(os.TempDir())
	require.NoError(b, err)
	b.Cleanup(c.remove)
	turn := 500 * time.Millisecond
	if testing.Short() {
		turn = 20 * time.Millisecond
	}
	tables := []*table{}
	calls := newTable("ms a call", "0 ms", "10 ms late")
	for column, lag := range []time.Duration{0, 10 * time.Millisecond} {
		url, title := c.url(""), "appends/s"
		if lag > 0 {
			p := newProxy(b, c.address())
			p.lag, title = lag, fmt.Sprintf("appends/s, responses %v late", lag)
			url = p.url()
		}
		hand := newHand(b, url)
		all := []*contender{stored(b, "shard", openAt(b, url), savepoint.Options{}), hand.steps(), hand.statement()}
		if lag == 0 {
			all = append(all, stored(b, "file", nil, savepoint.Options{}))
		}
		appends := newTable(title, "1 writer", "8", "64", "512")
		for i, writers := range []int{1, 8, 64, 512} {
			b.Run(fmt.Sprintf("lag=%v/writers=%d", lag, writers), func(b *testing.B) {
				appends.clear(i)
				for round := range b.N {
					for n := range all {
						x := all[(n+round)%len(all)]
						appends.add(x.name, i, x.rate(b, writers, turn))
					}
				}
			})
		}
		b.Run(fmt.Sprintf("lag=%v/calls", lag), func(b *testing.B) { measureCalls(b, calls, column, url, hand, turn/5) })
		appends.ratio("shard", "by hand")
		if tables = append(tables, appends); lag == 0 {
			tables = append(tables, sizes(all))
		}
	}
	for _, t := range append(tables, calls) {
		t.print()
	}
}

// contender is one way to append an event to the machine of a writer.
type contender struct {
	name   string
	append func(ctx context.Context, writer int) error
	size   func() int64  // total bytes stored
	events *atomic.Int64 // number of events stored
}

// rate returns how many events per second the writers append.
func (x *contender) rate(b *testing.B, writers int, during time.Duration) float64 {
	var began time.Time
	var n atomic.Int64
	each := func(more func() bool) {
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for again := true; again; again = more() {
					if err := x.append(b.Context(), w); err != nil {
						b.Errorf("%s: %v", x.name, err)
						return
					}
					n.Add(1)
				}
			})
		}
		wg.Wait()
	}
	each(func() bool { return false }) // warms up: loads all machines and opens all connections
	n.Store(0)
	began = time.Now()
	each(func() bool { return time.Since(began) < during })
	return float64(n.Load()) / time.Since(began).Seconds()
}

var benchEvent = added{strings.Repeat("x", 180)}

// stored returns the contender that uses savepoint: on shard, or on a file if shard is nil.
func stored(b *testing.B, name string, shard *postgres.Owned, o savepoint.Options) *contender {
	s, db := openBench(b, shard, o)
	x := &contender{name: name, events: new(atomic.Int64)}
	x.append = func(ctx context.Context, w int) error {
		x.events.Add(1)
		_, err := s.Append(ctx, fmt.Sprint("m", w), benchEvent)
		return err
	}
	x.size = func() int64 { return db.Stats().FileBytes - db.Stats().FileFree }
	if shard != nil {
		x.size = func() int64 {
			size, err := shard.Size(b.Context())
			require.NoError(b, err)
			return size.FileBytes
		}
	}
	return x
}

func openAt(b *testing.B, url string) *postgres.Owned {
	e, err := postgres.Open(b.Context(), url, postgres.Options{Shard: newShard()})
	require.NoError(b, err)
	return e.(*postgres.Owned)
}

func openBench(b *testing.B, shard *postgres.Owned, o savepoint.Options) (*savepoint.Store[tally], *savepoint.DB) {
	path := filepath.Join(b.TempDir(), "bench.db")
	if shard != nil {
		o.Engine = shard
	}
	db, err := savepoint.Open(path, &o)
	require.NoError(b, err)
	b.Cleanup(func() { db.Close() })
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
	require.NoError(b, err)
	return s, db
}

// measureCalls measures the latency of sequential calls. Each machine starts with 50 records and no
// snapshot.
func measureCalls(b *testing.B, t *table, column int, url string, hand *hand, during time.Duration) {
	const machines, records = 20, 50
	t.clear(column)
	never := savepoint.SnapshotPolicy{Events: -1, Every: -1, OnClose: savepoint.Off}
	warm, _ := openBench(b, openAt(b, url), savepoint.Options{Snapshot: never})
	cold, _ := openBench(b, openAt(b, url), savepoint.Options{Snapshot: never, Cache: savepoint.CacheOptions{Off: true}})
	file, _ := openBench(b, nil, savepoint.Options{Snapshot: never, Cache: savepoint.CacheOptions{Off: true}})
	load := func(s *savepoint.Store[tally]) func(context.Context, int) error {
		return func(ctx context.Context, m int) error {
			_, err := s.Load(ctx, fmt.Sprint("m", m))
			return err
		}
	}
	write := func(s *savepoint.Store[tally]) func(context.Context, int) error {
		return func(ctx context.Context, m int) error {
			_, err := s.Append(ctx, fmt.Sprint("m", m), benchEvent)
			return err
		}
	}
	for _, s := range []*savepoint.Store[tally]{warm, cold, file} {
		var wg sync.WaitGroup
		for m := range machines {
			wg.Go(func() {
				for range records {
					if err := write(s)(b.Context(), m); err != nil {
						b.Error(err)
					}
				}
			})
		}
		wg.Wait()
	}
	for range b.N {
		for _, call := range []struct {
			name string
			do   func(ctx context.Context, m int) error
		}{
			{"shard: Load, in memory", load(warm)},
			{"shard: Load, not in memory, 50 records", load(cold)},
			{"file: Load, not in memory, 50 records", load(file)},
			{"by hand: SELECT of the state", hand.load},
			{"shard: Append, in memory", write(warm)},
			{"shard: Append, not in memory", write(cold)},
			{"by hand: INSERT and UPDATE", hand.steps().append},
		} {
			began, n := time.Now(), 0
			for ; n == 0 || time.Since(began) < during; n++ {
				require.NoError(b, call.do(b.Context(), n%machines))
			}
			t.add(call.name, column, time.Since(began).Seconds()*1000/float64(n))
		}
	}
}

func sizes(all []*contender) *table {
	t := newTable("", "bytes an event")
	for _, x := range all {
		if n := x.events.Load(); n > 0 {
			t.add(x.name, 0, float64(x.size())/float64(n))
		}
	}
	return t
}
