//go:build slow

package keep_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A stage is a table on a disk that can fail, with the messages that its players have received.
type stage struct {
	*Table
	store    *keep.Store[Table]
	faults   *savepointtest.Faults
	log      bytes.Buffer
	received []int
}

// chanLock is a lock that package synctest can wait for.
type chanLock chan struct{}

func (l chanLock) Lock()   { l <- struct{}{} }
func (l chanLock) Unlock() { <-l }

func newStage(t *testing.T, strategy savepoint.Strategy) (*stage, sync.Locker) {
	s := &stage{Table: newTable("ann", "bob"), faults: savepointtest.NewFaults(nil)}
	db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Engine: s.faults, Strategy: strategy, Logger: slog.New(slog.NewTextHandler(&s.log, nil))}))
	t.Cleanup(func() { _ = db.Close() }) // Close returns the injected errors again.
	s.store = register(t, db, keep.Kind[Table]{Name: "table"})
	save(t, s.store, "t", s.Table)
	return s, make(chanLock, 1)
}

// move sends in the middle of a move, as many servers do.
func (s *stage) move(lock sync.Locker) {
	s.players[0].score++
	score := s.players[0].score
	s.store.Send("t", s.Table, lock, func() { s.received = append(s.received, score) })
	s.players[1].score++
}

func (s *stage) lockedMove(lock sync.Locker) {
	lock.Lock()
	defer lock.Unlock()
	s.move(lock)
}

// seen returns the messages that have been received so far.
func (s *stage) seen(lock sync.Locker) []int {
	lock.Lock()
	defer lock.Unlock()
	return s.received
}

func TestSend_WaitsForTheDiskWithoutTheLock(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		synctest.Test(t, func(t *testing.T) {
			s, lock := newStage(t, strategy)
			s.faults.Inject(savepointtest.Slow(time.Second))
			start := time.Now()
			for range 3 {
				s.lockedMove(lock)
				synctest.Wait()
			}
			require.Zero(t, time.Since(start))
			require.Empty(t, s.seen(lock))
			for _, want := range [][]int{{1}, {1, 2, 3}} { // The later moves share a save.
				time.Sleep(time.Second)
				synctest.Wait()
				require.Equal(t, want, s.seen(lock))
			}
			require.Equal(t, 3, load(t, s.store, "t").players[1].score)
		})
	}
}

// With concurrent moves and saves, messages arrive in order, each after its move is durable, and no
// state in the history contains a partial move.
func TestSend_Concurrently(t *testing.T) {
	s, _ := newStage(t, 0)
	var players, delivered sync.WaitGroup
	for range 4 {
		players.Go(func() {
			for i := range 100 {
				s.mu.Lock()
				s.move(&s.mu)
				score := s.players[1].score
				delivered.Add(1)
				s.store.Send("t", s.Table, &s.mu, func() {
					defer delivered.Done()
					assert.False(t, s.mu.TryLock())
					assert.GreaterOrEqual(t, load(t, s.store, "t").players[1].score, score)
				})
				if i%30 == 0 {
					save(t, s.store, "t", s.Table)
				}
				s.mu.Unlock()
			}
		})
	}
	players.Wait()
	delivered.Wait()
	require.Len(t, s.received, 400)
	require.IsIncreasing(t, s.received)
	for seq := range must(s.store.Load(t.Context(), "t")).Seq {
		table := must(s.store.At(t.Context(), "t", savepoint.AtSeq(seq+1))).Value
		require.Equal(t, table.players[0].score, table.players[1].score)
	}
}

func TestSend_AfterAFailedSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lock := newStage(t, 0)
		s.faults.Inject(savepointtest.FailOnce(1))
		s.lockedMove(lock)
		synctest.Wait()
		require.Empty(t, s.seen(lock))
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(t, []int{1}, s.seen(lock))

		// A move that is rolled back is never sent, but one that was saved still is.
		s.faults.Inject(savepointtest.Slow(time.Second))
		s.lockedMove(lock)
		synctest.Wait()
		lock.Lock()
		s.move(lock)
		must(s.store.Reload(t.Context(), "t", s.Table))
		lock.Unlock()
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, []int{1, 2}, s.seen(lock))

		s.faults.Inject(savepointtest.Fail(1))
		s.lockedMove(lock)
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, []int{1, 2}, s.seen(lock))
		require.NoError(t, s.store.Machines().DB().Close()) // Close flushes the log.
		assert.Contains(t, s.log.String(), "its messages are discarded: restart the server")
	})
}

func TestSend_DoesNotReviveADeletedGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lock := newStage(t, 0)
		must(s.store.Machines().Delete(t.Context(), "t"))
		s.store.Send("t", s.Table, lock, func() { panic("the connection is gone") })
		s.lockedMove(lock)
		synctest.Wait()
		require.Equal(t, []int{1}, s.received)
		_, err := s.store.Load(t.Context(), "t")
		require.ErrorIs(t, err, savepoint.ErrDeleted)

		s.store.Send("t", newTable("eve"), lock, nil) // A new game may take the ID.
		synctest.Wait()
		require.Equal(t, "eve", load(t, s.store, "t").turn.name)
	})
}

func TestSend_DoesNotReviveAGameThatGoCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lock := newStage(t, 0)
		table := newTable("eve")
		require.NoError(t, s.store.Go(t.Context(), "u", table).Err())
		must(s.store.Machines().Delete(t.Context(), "u"))
		s.store.Send("u", table, lock, nil)
		synctest.Wait()
		_, err := s.store.Load(t.Context(), "u")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
	})
}

// A player leaves a deleted room after a new room has taken its name.
func TestSend_DoesNotOverwriteTheSuccessorOfADeletedGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lock := newStage(t, 0)
		must(s.store.Machines().Delete(t.Context(), "t"))
		save(t, s.store, "t", newTable("eve"))
		runtime.GC() // The successor need not stay in memory.
		s.lockedMove(lock)
		synctest.Wait()
		require.Equal(t, []int{1}, s.received)
		require.Equal(t, "eve", load(t, s.store, "t").turn.name)

		_, err := s.store.Save(t.Context(), "t", s.Table)
		require.ErrorIs(t, err, savepoint.ErrConflict)
	})
}

// A rematch uses the same struct under a new ID.
func TestSend_UnderANewID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lock := newStage(t, 0)
		s.store.Send("second", s.Table, lock, nil)
		synctest.Wait()
		require.Equal(t, "ann", load(t, s.store, "second").turn.name)

		s.faults.Inject(savepointtest.Slow(time.Second))
		s.store.Send("second", s.Table, lock, nil)
		s.store.Send("third", s.Table, lock, nil)
		time.Sleep(time.Minute)
		require.Equal(t, "ann", load(t, s.store, "third").turn.name)
	})
}

func TestSend_NilGame(t *testing.T) {
	s, lock := newStage(t, 0)
	s.store.Send("t", nil, lock, func() { t.Error("a message was sent without a save") })
	require.NoError(t, s.store.Machines().DB().Close()) // Close flushes the log.
	assert.Contains(t, s.log.String(), "the game is nil")
}

func TestSend_StaysInOrderUnderAReadLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newStage(t, 0)
		got := make(chan int, 2)
		s.store.Send("t", s.Table, nil, func() { time.Sleep(time.Second); got <- 1 })
		s.store.Send("t", s.Table, nil, func() { got <- 2 })
		var readers sync.WaitGroup
		for range 2 {
			readers.Go(func() { save(t, s.store, "t", s.Table) })
		}
		readers.Wait()
		require.Equal(t, []int{1, 2}, []int{<-got, <-got})
	})
}

func TestSend_ReloadInASend(t *testing.T) {
	s, _ := newStage(t, 0)
	s.store.Send("t", s.Table, nil, func() {
		s.move(nil)
		must(s.store.Reload(t.Context(), "t", s.Table))
	})
	s.move(nil)
	save(t, s.store, "t", s.Table)
	save(t, s.store, "t", s.Table)
	require.Equal(t, []int{1}, s.received, "only the move that was saved is sent")
}

func TestSend_WithoutALockOrAStore(t *testing.T) {
	s, _ := newStage(t, 0)
	for range 70_000 {
		s.move(nil)
	}
	require.Empty(t, s.received)
	save(t, s.store, "t", s.Table)
	require.Len(t, s.received, 1<<16)

	s.store, s.received = nil, nil
	s.move(&s.mu)
	require.Len(t, s.received, 1)
}

func TestOpen(t *testing.T) {
	path := tempFile(t)
	s, games, err := keep.Open(path, matches)
	require.NoError(t, err)
	require.Empty(t, games)
	for i, phase := range []string{"lobby", "over"} {
		save(t, s, fmt.Sprint(i), &match{phase: phase})
	}
	require.Contains(t, command(t, "ls", path), "lobby") // while it is open
	require.NoError(t, s.Machines().DB().Close())

	faulty := matches
	faulty.Version, faulty.Migrations = v2, []keep.Migration{{From: v1, To: v2, Up: func(*match) (*match, error) { return nil, nil }}}
	_, _, err = keep.Open(path, faulty)
	require.ErrorIs(t, err, savepoint.ErrProgram)

	s, games, err = keep.Open(path, matches)
	require.NoError(t, err)
	require.Equal(t, map[string]*match{"0": {phase: "lobby"}}, games)
	require.NoError(t, s.Machines().DB().Close())
}

// Whatever happens between calls to Send, the callbacks that run do so in order, and none is left
// waiting.
func TestSend_AmongOtherCalls(t *testing.T) {
	s, _ := newStage(t, 0)
	var sent int
	var players sync.WaitGroup
	for p := range 4 {
		players.Go(func() {
			for i := range 150 {
				s.mu.Lock()
				sent++
				n := sent
				s.players[0].score = n
				s.store.Send("t", s.Table, &s.mu, func() { s.received = append(s.received, n) })
				var err error
				switch (i + 7*p) % 25 {
				case 0:
					_, err = s.store.Reload(t.Context(), "t", s.Table)
				case 5:
					save(t, s.store, "t", s.Table)
					_, err = s.store.Revert(t.Context(), "t", s.Table, savepoint.AtSeq(1))
				case 10:
					must(s.store.Machines().Delete(t.Context(), "t"))
					err = s.store.Go(t.Context(), "t", s.Table).Err()
				}
				assert.NoError(t, err)
				s.mu.Unlock()
				runtime.Gosched()
			}
		})
	}
	players.Wait()
	done := make(chan struct{})
	s.mu.Lock()
	s.players[0].score = -1
	s.store.Send("t", s.Table, &s.mu, func() { close(done) })
	s.mu.Unlock()
	<-done
	require.NotEmpty(t, s.received)
	require.IsIncreasing(t, s.received)
	require.Equal(t, -1, load(t, s.store, "t").players[0].score)
}

// Once Reload or Save has dealt with a game that could not be saved, later moves need not wait for
// the next retry.
func TestSend_ResumesAfterALongFailure(t *testing.T) {
	type game struct{ effect any }
	for _, reload := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s, g, lock := inMemory(t, keep.Kind[game]{}), new(game), make(chanLock, 1)
			save(t, s, "g", g)
			g.effect = game{} // It is not registered.
			s.Send("g", g, lock, nil)
			time.Sleep(time.Minute)

			sent := make(chan time.Time, 1)
			lock.Lock()
			if g.effect = nil; reload {
				must(s.Reload(t.Context(), "g", g))
			} else {
				save(t, s, "g", g)
			}
			s.Send("g", g, lock, func() { sent <- time.Now() })
			lock.Unlock()
			start := time.Now()
			require.Zero(t, (<-sent).Sub(start))
		})
	}
}

// Moves that share a save may pass through several phases, but may not end in one that legal moves
// cannot reach.
func TestSend_ThroughSeveralPhases(t *testing.T) {
	s, m := inMemory(t, matches), &match{phase: "lobby"}
	save(t, s, "m", m)
	for _, m.phase = range []string{"playing", "over"} {
		s.Send("m", m, nil, nil)
	}
	require.Equal(t, "over", save(t, s, "m", m).Phase)
	m.phase = "lobby"
	s.Send("m", m, nil, nil)
	_, err := s.Save(t.Context(), "m", m)
	require.ErrorIs(t, err, savepoint.ErrIllegal)
}

// The application never receives the error of a background save, so Close must return it.
func TestSend_CloseReportsFailedSave(t *testing.T) {
	type board struct{ Moves int }
	synctest.Test(t, func(t *testing.T) {
		f := faulty.New()
		db, err := savepoint.Open("", &savepoint.Options{Engine: f, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		s, err := keep.Register(db, keep.Kind[board]{Name: "board"})
		require.NoError(t, err)
		g := &board{}
		_, err = s.Save(t.Context(), "g", g)
		require.NoError(t, err)
		heal := f.Inject(faulty.RejectAllSteps(savepoint.ErrDiskFull))
		g.Moves++
		s.Send("g", g, new(sync.Mutex), nil)
		synctest.Wait()
		heal()
		assert.ErrorIs(t, db.Close(), savepoint.ErrDiskFull)
	})
}
