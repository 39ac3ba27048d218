package keep

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

type poll struct {
	mu    sync.RWMutex
	votes atomic.Int64
}

func openPolls(t *testing.T) *Store[poll] {
	s, _, err := Open(savepoint.Memory, Kind[poll]{Name: "poll"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Machines().DB().Close()) })
	return s
}

// Atomic fields change under a read lock, so a save can overtake one that has read the game
// earlier.
func TestSave_OvertakenUnderAReadLock(t *testing.T) {
	s, p := openPolls(t), new(poll)
	p.votes.Add(1)
	slow := s.read("p", p, s.track(p))
	require.NoError(t, slow.unreadable)

	p.votes.Add(1)
	_, err := s.Save(t.Context(), "p", p)
	require.NoError(t, err)

	_, err = s.machines.Update(t.Context(), "p", slow.write)
	require.NoError(t, err)
	state, err := s.Load(t.Context(), "p")
	require.NoError(t, err)
	require.EqualValues(t, 2, state.Value.votes.Load())
}

func TestStore_ForgetsCollectedGames(t *testing.T) {
	s := openPolls(t)
	var sent sync.WaitGroup
	for i := range 20 {
		p := new(poll)
		sent.Add(1)
		s.Send(fmt.Sprint(i), p, &p.mu, sent.Done)
	}
	sent.Wait()
	require.Eventually(t, func() bool {
		runtime.GC()
		for range s.tracked.Range {
			return false
		}
		for range s.typ.rooms.structs.Range {
			return false
		}
		s.typ.rooms.mu.Lock()
		defer s.typ.rooms.mu.Unlock()
		return len(s.typ.rooms.slots) == 0
	}, time.Minute, 10*time.Millisecond)
}

// An application may pass a new struct to every save, or one struct for any number of games.
func TestRegistry_StaysSmall(t *testing.T) {
	s, reused := openPolls(t), new(poll)
	for i := range 3 * maxBindings {
		reused.votes.Add(1)
		require.NoError(t, s.Go(t.Context(), "room", reused).Err())
		s.Go(t.Context(), fmt.Sprint(i), reused)
		require.NoError(t, s.Go(t.Context(), "0", new(poll)).Err())
	}
	all := *s.track(reused).bindings
	require.Len(t, all, maxBindings)
	require.Negative(t, all.find("1"))
	require.Len(t, all[all.find("room")].seen.pending, 1)
}
