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
	slow, err := s.read("p", p, s.track(p))
	require.NoError(t, err)

	p.votes.Add(1)
	_, err = s.Save(t.Context(), "p", p)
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
		for range s.typ.owners.tenures.Range {
			return false
		}
		s.typ.owners.mu.Lock()
		defer s.typ.owners.mu.Unlock()
		return len(s.typ.owners.byID) == 0
	}, time.Minute, 10*time.Millisecond)
}

// An application may pass a new struct to every save, and never wait for the previous one.
func TestOwners_ForgetEndedLives(t *testing.T) {
	o, anew := newOwners(), func(ending) bool { return true }
	var latest *life
	for range 100 {
		l := o.writing(new(tenure), "a", savepoint.Head{}, anew).life
		o.wrote(latest, nil, true)
		latest = l
	}
	require.Nil(t, latest.prev.prev.prev)

	var reused tenure
	for i := range 10 * maxLives {
		o.sending(&reused, "room", 0)
		o.sending(&reused, fmt.Sprint(i), 0)
	}
	require.Len(t, reused.lives, maxLives)
	require.Nil(t, reused.lifeOf("0"))
	require.Nil(t, reused.lifeOf("room").next)
}
