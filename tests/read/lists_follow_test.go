//go:build slow

package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// followedStore counts the heads that a follower requests, and selects its faults.
type followedStore struct {
	heads    atomic.Int64
	unknown  atomic.Bool  // Changes cannot tell what has changed
	failScan atomic.Int64 // Scan fails when heads reaches this value
}

// connect returns the follower's engine on the store of e.
func (s *followedStore) connect(e *memory.Engine) engine.Engine {
	return faulty.WrapMemory(e.Share(), faulty.BeforeScanned(func() error {
		if s.heads.Add(1) == s.failScan.Load() {
			return context.DeadlineExceeded
		}
		return nil
	}), faulty.Fault{
		Heads: func(c faulty.Heads) error {
			s.heads.Add(int64(len(c.Machines)))
			return c.Run()
		},
		Changes: func(c faulty.Changes) (engine.Changes, error) {
			if s.unknown.Load() {
				c.Since = ""
			}
			defer runtime.Gosched() // so that other Lists begin during the update
			return c.Run()
		},
	})
}

// followedRooms is a store with a writer and a follower.
type followedRooms struct {
	t                *testing.T
	store            *followedStore
	writer, follower *savepoint.Store[lobby.State]
}

// followRooms creates n rooms with one player each: room g007 contains p7.
func followRooms(t *testing.T, written, followed savepoint.Kind[lobby.State], n int) *followedRooms {
	e := memory.New()
	f := &followedRooms{t: t, store: new(followedStore)}
	_, f.writer = lobby.Open(t, "writer", savepoint.Options{Engine: e, NoVerify: true}, written)
	t.Cleanup(func() { require.NoError(t, f.writer.DB().Close()) })
	for i := range n {
		f.append(fmt.Sprintf("g%03d", i), lobby.Entered{Player: fmt.Sprint("p", i)})
	}
	_, f.follower = lobby.Open(t, "follower", savepoint.Options{Engine: f.store.connect(e), ReadOnly: true, Shared: true, NoVerify: true}, followed)
	t.Cleanup(func() { require.NoError(t, f.follower.DB().Close()) })
	return f
}

func (f *followedRooms) append(id string, e savepoint.Event[lobby.State]) {
	_, err := f.writer.Append(f.t.Context(), id, e)
	require.NoError(f.t, err)
}

// expect checks the rooms that the follower lists for a player, and returns the heads it read.
func (f *followedRooms) expect(player string, want ...string) (heads int) {
	f.t.Helper()
	before := f.store.heads.Load()
	var got []string
	for h, err := range f.follower.List(f.t.Context(), savepoint.ListOptions{Label: "player:" + player}) {
		require.NoError(f.t, err)
		got = append(got, h.ID)
	}
	require.Equal(f.t, want, got)
	return int(f.store.heads.Load() - before)
}

func TestListFollower_ReadsOnlyChanges(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{0, savepoint.SnapshotOnly} {
		f := followRooms(t, lobby.Kind(strategy), lobby.Kind(strategy), 300)
		require.Equal(t, 301, f.expect("p7", "g007"))
		require.Equal(t, 1, f.expect("p7", "g007"))

		f.append("g100", lobby.Entered{Player: "p7"})
		f.append("new", lobby.Entered{Player: "p7"})
		f.append("g007", lobby.Left{Player: "p7"})
		require.Equal(t, 3+2, f.expect("p7", "g100", "new"))

		_, err := f.writer.Delete(t.Context(), "new")
		require.NoError(t, err)
		require.Equal(t, 1+1, f.expect("p7", "g100"))

		require.NoError(t, f.writer.Purge(t.Context(), "g100"))
		f.expect("p7")
		f.expect("p7")
		require.Zero(t, f.expect("p7"), "the purged room has left the index")
	}
}

func TestListFollower_PurgedAndCreatedAgain(t *testing.T) {
	f := followRooms(t, lobby.Kind(0), lobby.Kind(0), 10)
	f.expect("p7", "g007")
	require.NoError(t, f.writer.Purge(t.Context(), "g007"))
	f.expect("p7")
	f.append("g007", lobby.Entered{Player: "p7"})
	f.expect("p7", "g007")
}

func TestListFollower_UnknownChanges(t *testing.T) {
	f := followRooms(t, lobby.Kind(0), lobby.Kind(0), 100)
	f.expect("p7", "g007")
	f.store.unknown.Store(true)
	f.append("g001", lobby.Entered{Player: "p7"})
	require.Equal(t, 100, f.expect("p7", "g001", "g007"))
	f.store.unknown.Store(false)
	f.expect("p7", "g001", "g007")
	require.Equal(t, 2, f.expect("p7", "g001", "g007"), "the index is back")
}

func TestListFollower_ResumesScan(t *testing.T) {
	f := followRooms(t, lobby.Kind(0), lobby.Kind(0), 100)
	f.store.failScan.Store(61)
	for _, err := range f.follower.List(t.Context(), savepoint.ListOptions{Label: "open"}) {
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	f.append("g001", lobby.Entered{Player: "p77"})
	require.Equal(t, 1+40+2, f.expect("p77", "g001", "g077"))
}

// Purged machines that no List finds must not accumulate in the index.
func TestListFollower_DropsPurgedMachines(t *testing.T) {
	long.Sweep(t)
	f := followRooms(t, lobby.Kind(0), lobby.Kind(0), 1)
	for round := range 50 {
		for i := range 100 {
			f.append(fmt.Sprint(round, "-", i), lobby.Entered{Player: "gone"})
		}
		f.expect("p0", "g000")
		for i := range 100 {
			require.NoError(t, f.writer.Purge(t.Context(), fmt.Sprint(round, "-", i)))
		}
	}
	require.Less(t, f.expect("gone"), 1000)
}

// The follower has a later version than the writer, so it computes the labels itself. A room
// changes, and another List sees that, while the first List still computes its earlier labels.
func TestListFollower_OtherVersion(t *testing.T) {
	written, followed := lobby.Kind(0), lobby.Kind(0)
	followed.Version = savepoint.V(1, 1, 0)
	var pause atomic.Bool
	paused, resume := make(chan struct{}), make(chan struct{})
	followed.Labels = func(l *lobby.State) []string {
		if pause.CompareAndSwap(true, false) {
			close(paused)
			<-resume
		}
		return lobby.Labels(l)
	}
	f := followRooms(t, written, followed, 1)
	pause.Store(true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range f.follower.List(t.Context(), savepoint.ListOptions{Label: "open"}) {
		}
	}()
	<-paused
	f.append("g000", lobby.Entered{Player: "ann"})
	for range f.follower.List(t.Context(), savepoint.ListOptions{Phase: "waiting"}) {
	}
	close(resume)
	<-done
	f.expect("ann", "g000")
}

func TestListFollower_Random(t *testing.T) {
	for strategy := savepoint.Strategy(1); strategy <= long.Pick[savepoint.Strategy](1, 4); strategy++ {
		f := followRooms(t, lobby.Kind(strategy), lobby.Kind(strategy), 0)
		r := rand.New(rand.NewPCG(uint64(strategy), 1))
		for range 8 {
			for range 100 {
				play(t.Context(), r, f.writer)
			}
			compareLists(t, r, time.Now(), f.follower, f.follower.DB())
		}
	}
}

// Concurrent Lists share updates, but each must see the writes that returned before it began.
func TestListFollower_Concurrent(t *testing.T) {
	f := followRooms(t, lobby.Kind(0), lobby.Kind(0), 0)
	var players sync.WaitGroup
	for p := range 8 {
		players.Go(func() {
			for i := range 100 {
				id, player := fmt.Sprint("g", p, "-", i), fmt.Sprint("p", p, "-", i)
				_, err := f.writer.Append(t.Context(), id, lobby.Entered{Player: player})
				assert.NoError(t, err)
				var got []string
				for h, err := range f.follower.List(t.Context(), savepoint.ListOptions{Label: "player:" + player}) {
					assert.NoError(t, err)
					got = append(got, h.ID)
				}
				assert.Equal(t, []string{id}, got)
			}
		})
	}
	players.Wait()
}
