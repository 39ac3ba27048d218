//go:build slow

package write_test

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Under smallLimit, the caches have cacheRoom for machines, and the queues have 2 MiB.
const smallLimit, cacheRoom = 64 << 20, 9 << 20

// openLimited opens a database under smallLimit, and lifts the limit to spare the collector.
func openLimited(t *testing.T, o savepoint.Options) *savepoint.Store[mural] {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(smallLimit))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	return dbtest.OpenKind(t, savepoint.Memory, o, murals)
}

// coatUntil starts games until the cache has received the given number of bytes, or a little more.
func coatUntil(t *testing.T, s *savepoint.Store[mural], bytes int64) {
	move := coated{make([]byte, 32<<10)}
	dbtest.AppendAll(t, s, "first", move)
	for g := range bytes / cachedBytes(s) {
		dbtest.AppendAll(t, s, fmt.Sprint(g), move)
	}
}

func cachedBytes(stores ...*savepoint.Store[mural]) (sum int64) {
	for _, s := range stores {
		sum += dbtest.CacheStats(s.DB()).Bytes
	}
	return sum
}

func displacedFrom(s *savepoint.Store[mural]) int64 {
	stats := dbtest.CacheStats(s.DB())
	return stats.Evicted + stats.Demoted
}

func TestMemoryLimit_BusyCachesFitTogether(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	const games = 50
	var all []*savepoint.Store[mural]
	for range 6 {
		all = append(all, openLimited(t, savepoint.Options{}))
	}
	var players sync.WaitGroup
	for i, s := range all {
		players.Go(func() {
			for move := range 2 * games {
				head, err := s.Append(t.Context(), fmt.Sprint(move%games), coated{make([]byte, 32<<10)})
				assert.NoError(t, err)
				assert.EqualValues(t, 1+move/games, head.Seq)
			}
			if i == 0 {
				assert.NoError(t, s.DB().Close())
			}
		})
	}
	players.Wait()
	assert.Eventually(t, func() bool { return cachedBytes(all[1:]...) <= cacheRoom }, time.Minute, time.Millisecond)
}

func TestMemoryLimit_WhichCacheShrinks(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	const most = cacheRoom * 4 / 5
	filled := func(t *testing.T, o savepoint.Options) *savepoint.Store[mural] {
		s := openLimited(t, o)
		coatUntil(t, s, most)
		assert.Zero(t, displacedFrom(s))
		return s
	}
	t.Run("the idle one", func(t *testing.T) {
		idle := filled(t, savepoint.Options{})
		busy := filled(t, savepoint.Options{})
		assert.InDelta(t, cacheRoom, cachedBytes(idle, busy), 256<<10)
	})
	t.Run("none for a closed one", func(t *testing.T) {
		first, closed := openLimited(t, savepoint.Options{}), openLimited(t, savepoint.Options{})
		coatUntil(t, first, cacheRoom/10)
		coatUntil(t, closed, most)
		require.NoError(t, closed.DB().Close())
		filled(t, savepoint.Options{})
		assert.Zero(t, displacedFrom(first))
	})
	t.Run("none for an explicit size", func(t *testing.T) {
		first := filled(t, savepoint.Options{})
		explicit := filled(t, savepoint.Options{Cache: savepoint.CacheOptions{Bytes: 2 * cacheRoom}})
		assert.Zero(t, displacedFrom(first))
		filled(t, savepoint.Options{})
		assert.Zero(t, displacedFrom(explicit))
	})
	t.Run("none for a bubble", func(t *testing.T) {
		outside := filled(t, savepoint.Options{})
		dbtest.Bubble(t, func(t *testing.T, _ context.Context) { filled(t, savepoint.Options{}) })
		assert.Zero(t, displacedFrom(outside))
	})
}

// stallCommits makes the commits of e wait until the test ends.
func stallCommits(t *testing.T, e *faulty.Engine) {
	e.Inject(faulty.Fault{Before: func(c faulty.Call) error {
		if c.Method == "Commit" {
			<-t.Context().Done()
		}
		return nil
	}})
}

// dried is a small move. Its Apply waits while drying is locked.
type dried struct{}

var drying sync.RWMutex

func (dried) Apply(*mural, savepoint.Meta) error {
	drying.RLock()
	defer drying.RUnlock()
	return nil
}

// Games with queued moves cannot be evicted, however much of the memory they take.
func TestMemoryLimit_StalledCacheStarvesNoOther(t *testing.T) {
	long.Sweep(t)
	const games, size = 40, cacheRoom / 32
	e := faulty.New()
	stalled, healthy := openLimited(t, savepoint.Options{Engine: e}), openLimited(t, savepoint.Options{})
	for g := range games {
		dbtest.AppendAll(t, stalled, fmt.Sprint(g), coated{make([]byte, size)})
	}
	stallCommits(t, e)
	for g := range games {
		stalled.Go(t.Context(), fmt.Sprint(g), dried{})
	}
	require.Greater(t, cachedBytes(stalled), int64(cacheRoom))
	for move := range 100 {
		dbtest.AppendAll(t, healthy, fmt.Sprint(move%10), dried{})
	}
	assert.Zero(t, displacedFrom(healthy))
}

// The digest of an evicted game takes a replay, which calls the application.
func TestMemoryLimit_StuckApplyBlocksNoOther(t *testing.T) {
	long.Sweep(t)
	stuck, healthy := openLimited(t, savepoint.Options{}), openLimited(t, savepoint.Options{})
	for g := range 50 {
		dbtest.AppendAll(t, stuck, fmt.Sprint(g), coated{make([]byte, 64<<10)})
		dbtest.AppendAll(t, stuck, fmt.Sprint(g), dried{})
	}
	drying.Lock()
	rescue := time.AfterFunc(20*time.Second, drying.Unlock)
	coatUntil(t, healthy, cacheRoom)
	require.True(t, rescue.Stop(), "a move has waited for the other database")
	drying.Unlock()
	assert.Positive(t, dbtest.CacheStats(stuck.DB()).Evicted)
}

func TestMemoryLimit_QueuesShare(t *testing.T) {
	accepted := func(queueBytes int64) (moves int) {
		e := faulty.New()
		s := openLimited(t, savepoint.Options{Engine: e, QueueBytes: queueBytes})
		stallCommits(t, e)
		for ; ; moves++ {
			ack := s.Go(t.Context(), fmt.Sprint(moves), coated{make([]byte, 32<<10)}, savepoint.NoWait())
			select {
			case <-ack.Done():
				require.ErrorIs(t, ack.Err(), savepoint.ErrBusy)
				return moves
			default:
			}
		}
	}
	alone := accepted(0)
	assert.Equal(t, alone, accepted(2<<20), "an explicit size")
	assert.InDelta(t, alone/2, accepted(0), 1)
}

func TestMemoryLimit_BackupsShare(t *testing.T) {
	long.Sweep(t)
	const share = smallLimit / 8
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(smallLimit))
	other := budget.Backup.Claim()
	for _, memory := range []int64{0, share} {
		o := backup.Options{Target: &fakestore.Memory{}, Delay: 30 * time.Second, Memory: memory}
		s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{Backup: o}, murals)
		require.Eventually(t, func() bool { return s.DB().Stats().Continuous.Copies > 0 }, time.Minute, time.Millisecond)
		for s.DB().Stats().Continuous.Waiting < 1<<10 {
			dbtest.AppendAll(t, s, "a", coated{})
		}
		assert.Equal(t, memory == 0, other.AtMost(math.MaxInt64) < share, "only the default counts")
		require.NoError(t, s.DB().Close())
		assert.EqualValues(t, share, other.AtMost(math.MaxInt64))
	}
}
