//go:build slow

package write_test

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestCache_LeastRecentlyUsedByCount fills a cache of three machines, and checks that a fourth
// evicts the least recently used one.
func TestCache_LeastRecentlyUsedByCount(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{Machines: 3}})
	s := table.Register(t, db)
	for _, id := range []string{"a", "b", "c"} {
		table.Begin(t, s, id, 1)
	}
	assert.Equal(t, "live", table.CacheLevel(t, s, "a")) // b is the least recently used one now
	table.Begin(t, s, "d", 1)
	for id, want := range map[string]string{"a": "live", "c": "live", "d": "live"} {
		assert.Equal(t, want, table.CacheLevel(t, s, id), id)
	}
	assert.Equal(t, "engine", table.CacheLevel(t, s, "b"), "the least recently used one was evicted")
	assert.EqualValues(t, 3, dbtest.CacheStats(db).Live+dbtest.CacheStats(db).Encoded)
}

// TestCache_BytesDemoteThenEvict exceeds the cache's byte limit. Machines first lose their decoded
// state and are then evicted, and every level returns the same state.
func TestCache_BytesDemoteThenEvict(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the limit includes garbage collector headroom
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{Bytes: 400 << 10}})
	s := table.Register(t, db)
	const n = 60
	want := map[string]savepoint.State[table.State]{}
	for i := range n {
		id := fmt.Sprint("g-", i)
		_, err := s.Append(t.Context(), id, &table.Noted{Text: strings.Repeat("x", 4<<10)})
		require.NoError(t, err)
		want[id] = dbtest.Load(t, s, id)
	}
	c := dbtest.CacheStats(db)
	assert.LessOrEqual(t, c.Bytes, int64(200<<10), "half of the bytes is for what is in use")
	assert.Greater(t, c.Bytes, int64(150<<10), "and is used")
	assert.NotZero(t, c.Demoted)
	assert.NotZero(t, c.Evicted)
	assert.NotZero(t, c.Encoded)
	levels := map[string]int{}
	for i := range n {
		id := fmt.Sprint("g-", n-1-i)
		levels[table.CacheLevel(t, s, id)]++
		assert.Equal(t, want[id], dbtest.Load(t, s, id), "each level shows the same state")
	}
	assert.NotZero(t, levels["live"])
	assert.NotZero(t, levels["encoded"])
	assert.NotZero(t, levels["engine"])
}

// TestCache_BytesIncludeGarbage writes more machines than fit in the cache. Whatever GOGC is, the
// cached machines may raise the garbage collector's heap goal by at most Cache.Bytes.
func TestCache_BytesIncludeGarbage(t *testing.T) {
	long.Sweep(t)
	const limit = 16 << 20
	for _, percent := range []int{50, 100} {
		defer debug.SetGCPercent(debug.SetGCPercent(percent))
		db := dbtest.Open(t, filepath.Join(t.TempDir(), "game.db"), &savepoint.Options{Journal: -1, NoVerify: true, Cache: savepoint.CacheOptions{Bytes: limit}})
		s := table.Register(t, db)
		var part float64
		for range 3 { // retry, because something else in the process may have allocated memory
			for i := 0; i < 500 || dbtest.CacheStats(db).Evicted == 0; i++ {
				s.Go(t.Context(), fmt.Sprint("g-", i), &table.Noted{Text: strings.Repeat("x", 16<<10)})
			}
			require.NoError(t, db.Flush(t.Context()))
			_, err := s.Append(t.Context(), "last", &table.Noted{}) // machines with queued writes could not be evicted; this write evicts them
			require.NoError(t, err)
			full := heapGoal()
			bridge.Of(db).EvictAll()
			if part = float64(full-heapGoal()) / limit; part > 0.8 && part < 1.15 {
				break
			}
		}
		assert.InDelta(t, 1, part, 0.2, "GOGC=%d: what the heap may grow by for the machines in memory, as a part of Cache.Bytes", percent)
	}
}

// heapGoal returns the heap size at which the garbage collector next runs.
func heapGoal() int64 {
	heapInUse()
	s := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64())
}

// TestCache_Expires checks that two machines are evicted when their TTL has passed on the monotonic
// clock.
func TestCache_Expires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{TTL: time.Minute}})
		require.NoError(t, err)
		s, err := savepoint.Register(db, table.Kind())
		require.NoError(t, err)
		table.Begin(t, s, "a", 1)
		time.Sleep(40 * time.Second)
		table.Begin(t, s, "b", 1)
		assert.Equal(t, "live", table.CacheLevel(t, s, "a"))
		time.Sleep(61 * time.Second)
		table.Begin(t, s, "c", 1)
		assert.EqualValues(t, 2, dbtest.CacheStats(db).Expired, "both machines expired by the monotonic clock")
		assert.Equal(t, "engine", table.CacheLevel(t, s, "a"))
		require.NoError(t, db.Close())
	})
}

// TestCache_Expires_WithoutUse checks that expired machines are evicted even if the database is
// idle. A machine that is used after its TTL is reloaded instead of served from memory, at any time
// between two sweeps.
func TestCache_Expires_WithoutUse(t *testing.T) {
	for idle := 50 * time.Second; idle < 90*time.Second; idle += time.Second {
		synctest.Test(t, func(t *testing.T) {
			db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{TTL: time.Minute}})
			require.NoError(t, err)
			s, err := savepoint.Register(db, table.Kind())
			require.NoError(t, err)
			table.Begin(t, s, "a", 1)
			table.Begin(t, s, "b", 1)
			time.Sleep(idle)
			before := dbtest.CacheStats(db)
			dbtest.Load(t, s, "a")
			after := dbtest.CacheStats(db)
			if idle <= time.Minute {
				assert.Equal(t, before.Hits+1, after.Hits, "used within its time, after %v", idle)
			} else {
				assert.Equal(t, before.Misses+1, after.Misses, "expired after %v", idle)
			}
			time.Sleep(80 * time.Second)
			assert.Zero(t, dbtest.CacheStats(db).Live+dbtest.CacheStats(db).Encoded, "the database was not used")
			assert.NotZero(t, dbtest.CacheStats(db).Expired)
			require.NoError(t, db.Close())
		})
	}
}

// TestCache_Off checks that with the cache disabled, every read goes to the engine and returns the
// correct state.
func TestCache_Off(t *testing.T) {
	db := dbtest.Open(t, dbtest.Engines["file"](t), &savepoint.Options{Cache: savepoint.CacheOptions{Off: true}})
	s := table.Register(t, db)
	table.Begin(t, s, "a", 3)
	assert.Equal(t, "engine", table.CacheLevel(t, s, "a"))
	assert.Equal(t, "engine", table.CacheLevel(t, s, "a"))
	assert.Zero(t, dbtest.CacheStats(db).Live+dbtest.CacheStats(db).Encoded)
	assert.EqualValues(t, 4, dbtest.Load(t, s, "a").Seq)
}

// TestCache_QueuedWritesAreNeverEvicted queues writes for twenty machines with a cache size of one,
// and checks that none is lost.
func TestCache_QueuedWritesAreNeverEvicted(t *testing.T) {
	db := dbtest.Open(t, dbtest.Engines["file"](t), &savepoint.Options{Cache: savepoint.CacheOptions{Machines: 1}})
	s := table.Register(t, db)
	var acks []*savepoint.Ack
	for i := range 200 {
		acks = append(acks, s.Go(t.Context(), fmt.Sprint("g-", i%20), &table.Noted{Text: fmt.Sprint(i)}))
	}
	for _, a := range acks {
		require.NoError(t, a.Err())
	}
	for i := range 20 {
		st := dbtest.Load(t, s, fmt.Sprint("g-", i))
		assert.EqualValues(t, 10, st.Seq)
		assert.Equal(t, fmt.Sprint(180+i, " by "), st.Value.Note)
	}
}

// TestRecoverAll_Warm rebuilds all machines after Open. They must be live afterwards, Progress must
// be called for each, and the report must name the one that cannot be rebuilt.
func TestRecoverAll_Warm(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		allowClose := f.Inject(faulty.KeepOpen())
		k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
		for i := range 30 {
			tally.Add(t, s, fmt.Sprint("g-", i), 3)
		}
		require.NoError(t, db.Close())
		allowClose()
		heal := f.Inject(faulty.ChangeItems(func(machine string, _ *engine.Item) bool { return strings.HasSuffix(machine, "g-7") }))
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		defer db.Close()
		var told []int
		rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Warm: true, Workers: 4, Progress: func(done, total int) {
			assert.Equal(t, 30, total)
			told = append(told, done)
		}})
		require.NoError(t, err)
		assert.Len(t, told, 30)
		assert.Equal(t, 30, told[29])
		assert.Equal(t, 29, rep.Healthy)
		require.Len(t, rep.Failed, 1)
		assert.Equal(t, "g-7", rep.Failed[0].ID)
		assert.Equal(t, 29, dbtest.CacheStats(db).Live)
		heal()
		f.Inject(faulty.ChangeItems(func(string, *engine.Item) bool { t.Error("the engine was read"); return false }))
		_, err = s.Load(ctx, "g-8")
		require.NoError(t, err)
	})
}

// TestRecoverAll_Workers counts how many machines are rebuilt concurrently.
func TestRecoverAll_Workers(t *testing.T) {
	for _, workers := range []int{1, 3} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{Cache: savepoint.CacheOptions{Off: true}}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			defer db.Close()
			for i := range 12 {
				tally.Add(t, s, fmt.Sprint("g-", i), 1)
			}
			began := time.Now()
			heal := f.Inject(faulty.AfterLoad(func(string, engine.LoadRange) { time.Sleep(time.Second) }))
			_, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Workers: workers})
			require.NoError(t, err)
			assert.Equal(t, time.Duration(12/workers)*time.Second, time.Since(began))
			heal()
		})
	}
}

// TestCache_Warm loads thirty machines in one call after Open. All must be live, and an unknown ID
// must leave no cache entry.
func TestCache_Warm(t *testing.T) {
	path := dbtest.Engines["file"](t)
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := table.Register(t, db)
	var ids []string
	for i := range 30 {
		ids = append(ids, fmt.Sprint("g-", i))
		table.Begin(t, s, ids[i], 2)
	}
	require.NoError(t, db.Close())
	db = dbtest.Open(t, path, nil)
	s = table.Register(t, db)
	require.NoError(t, s.Warm(t.Context(), append(ids, "not there")...))
	assert.EqualValues(t, 30, dbtest.CacheStats(db).Live, "all machines are live, and an unknown id has no entry")
	for _, id := range ids {
		assert.Equal(t, "live", table.CacheLevel(t, s, id))
	}
	require.ErrorIs(t, s.Warm(t.Context(), "bad\x00id"), savepoint.ErrBadID)
}

// TestCache_UnknownMachinesLeaveNothing checks that reading machines that do not exist leaves no
// entry in the cache or the counters.
func TestCache_UnknownMachinesLeaveNothing(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	for i := range 100 {
		_, err := s.Load(t.Context(), fmt.Sprint("g-", i))
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		_, ok, err := s.MachineStats(t.Context(), fmt.Sprint("g-", i))
		require.NoError(t, err)
		assert.False(t, ok, "an unknown machine has no counters")
	}
	assert.Zero(t, dbtest.CacheStats(db).Live+dbtest.CacheStats(db).Encoded)
}

// TestCache_FailedMachinesAreEvicted checks that machines whose first write failed do not stay in
// the cache forever.
func TestCache_FailedMachinesAreEvicted(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{Cache: savepoint.CacheOptions{Machines: 8}}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		heal := f.Inject(faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)))
		for i := range 100 {
			_, err := s.Append(ctx, fmt.Sprint(i), tally.Added{N: 1})
			require.ErrorIs(t, err, savepoint.ErrDiskFull)
		}
		heal()
		_, err := s.Append(ctx, "last", tally.Added{N: 1})
		require.NoError(t, err)
		c := db.Stats().Cache
		assert.LessOrEqual(t, c.Live+c.Encoded, 9)
	})
}

type (
	flatShape struct {
		A, B int64
		C    float64
		D    [6]int32
	}
	textShape struct{ A, B, C, D string }
	mapShape  struct {
		Names map[string]int
		Cards map[int]string
	}
	sliceShape struct {
		Numbers []int64
		Names   []string
		Bytes   []byte
	}
	nestedShape struct {
		Phase string
		Seats map[string][]*seatShape
		Begun time.Time
	}
	seatShape struct {
		Name  string
		Cards []string
		At    *[2]int
	}
)

// named adds a name to a state.
type named struct{ Name string }

func (e named) Apply(s *sliceShape, _ savepoint.Meta) error {
	s.Names = append(s.Names, e.Name)
	return nil
}

// TestCache_EstimatesItsMemory compares the estimated size of a few thousand machines with the
// memory that is freed when they are evicted, both after writing them and after reading them from
// the file.
func TestCache_EstimatesItsMemory(t *testing.T) {
	long.Sweep(t)
	text := func(n, i int) string { return strings.Repeat(string(rune('a'+i%26)), n) }
	texts := func(n, i int) (list []string) {
		for k := range n {
			list = append(list, text(2+7*k, i))
		}
		return list
	}
	t.Run("flat", func(t *testing.T) {
		estimates(t, func(i int) flatShape { return flatShape{A: int64(i)} })
	})
	t.Run("text", func(t *testing.T) {
		estimates(t, func(i int) textShape { return textShape{text(3, i), text(20, i), text(60, i), text(i%900, i)} })
	})
	t.Run("maps", func(t *testing.T) {
		estimates(t, func(i int) mapShape {
			s := mapShape{map[string]int{}, map[int]string{}}
			for k := range i % 30 {
				s.Names[text(k, i)], s.Cards[k] = k, text(2, k)
			}
			return s
		})
	})
	t.Run("slices", func(t *testing.T) {
		estimates(t, func(i int) sliceShape { return sliceShape{make([]int64, i%100), texts(i%20, i), make([]byte, i%500)} })
	})
	t.Run("nested", func(t *testing.T) {
		estimates(t, func(i int) nestedShape {
			s := nestedShape{Phase: "turn", Seats: map[string][]*seatShape{}, Begun: time.Unix(int64(i), 0).UTC()}
			for k := range i % 5 {
				s.Seats[text(4, k)] = []*seatShape{{text(9, k), texts(k, i), &[2]int{i, k}}, {text(17, k), texts(5, i), nil}}
			}
			return s
		})
	})
	t.Run("growing", func(t *testing.T) {
		k := savepoint.Kind[sliceShape]{Name: "shape", Events: savepoint.Events[sliceShape]{"named": named{}}, Unrecorded: true}
		estimatesKind(t, k, func(i int) (events []savepoint.Event[sliceShape]) {
			for k := range 1 + i%40 {
				events = append(events, named{text(k, i)})
			}
			return events
		})
	})
	t.Run("document", func(t *testing.T) {
		estimates(t, func(i int) savepoint.Doc {
			return savepoint.Doc{"phase": text(5, i), "turn": int64(i), "seats": []any{text(9, i), map[string]any{"cards": []any{text(2, i), 1.5}, "name": text(30, i)}}}
		})
	})
}

func estimates[S any](t *testing.T, state func(i int) S) {
	estimatesKind(t, savepoint.Kind[S]{Name: "shape", Events: savepoint.Events[S]{"put": put[S]{}}, Unrecorded: true},
		func(i int) []savepoint.Event[S] { return []savepoint.Event[S]{put[S]{state(i)}} })
}

// estimatesKind runs the comparison for one kind. Machine i receives events(i).
func estimatesKind[S any](t *testing.T, k savepoint.Kind[S], events func(i int) []savepoint.Event[S]) {
	const machines = 3000
	ctx := t.Context()
	db := dbtest.Open(t, filepath.Join(t.TempDir(), "game.db"), &savepoint.Options{Journal: -1, NoVerify: true, Cache: savepoint.CacheOptions{Bytes: 1 << 30}})
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	fill := map[string]func(id string, i int) error{
		"written": func(id string, i int) error {
			for _, ev := range events(i) {
				s.Go(ctx, id, ev)
			}
			return nil
		},
		"read": func(id string, i int) error { return s.View(ctx, id, func(*savepoint.State[S]) error { return nil }) },
	}
	for _, how := range []string{"written", "read"} {
		var ratio float64
		for range 3 { // retry, because something else in the process may have allocated memory
			bridge.Of(db).EvictAll()
			for i := range machines {
				require.NoError(t, fill[how](fmt.Sprint("machine-", i), i))
			}
			require.NoError(t, db.Flush(ctx))
			require.Equal(t, machines, dbtest.CacheStats(db).Live)
			estimate, before := dbtest.CacheStats(db).Bytes, heapInUse()
			bridge.Of(db).EvictAll()
			require.Zero(t, dbtest.CacheStats(db).Bytes)
			if ratio = float64(estimate) / float64(before-heapInUse()); math.Abs(ratio-1) < 0.15 {
				break
			}
		}
		t.Logf("%s: the estimate is %.2f of the memory", how, ratio)
		assert.InDelta(t, 1, ratio, 0.15, "%s: the estimate as a part of the memory", how)
	}
}

// heapInUse returns the size in bytes of all reachable objects.
func heapInUse() int64 {
	runtime.GC()
	runtime.GC() // the second collection frees the contents of sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Machines with queued writes cannot be evicted. They leave once the writes are durable, even if
// no further call is made.
func TestCache_ShrinksAfterBurst(t *testing.T) {
	const limit = 1 << 20
	for name, o := range map[string]savepoint.CacheOptions{"bytes": {Bytes: limit}, "machines": {Machines: 10}, "off": {Off: true}} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s := dbtest.OpenKind(t, "slow", savepoint.Options{Cache: o, Engine: faulty.New(faulty.SlowCommits(time.Second))}, hoard.Kind())
				for i := range 400 {
					s.Go(ctx, fmt.Sprint(i), hoard.Dug{Name: strings.Repeat("x", 4000)})
				}
				require.Greater(t, dbtest.CacheStats(s.DB()).Bytes, int64(limit), "machines with queued writes stay")
				time.Sleep(5 * time.Second)
				assert.LessOrEqual(t, dbtest.CacheStats(s.DB()).Bytes, int64(limit))
			})
		})
	}
}

type put[S any] struct{ V S }

func (e put[S]) Apply(s *S, _ savepoint.Meta) error { *s = e.V; return nil }
