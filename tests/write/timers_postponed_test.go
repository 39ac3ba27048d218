package write_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// serveFixed is like serveBlitz, for a timer that does not add Downtime, in an application that
// calls Downtime for something else. If asks is set, Timer calls it too, but ignores the result.
func serveFixed(t *testing.T, path string, asks bool, resume func(*blitz, time.Duration)) *blitzServer {
	s := openBlitz(t, path, savepoint.Options{}, func(k *savepoint.Kind[blitz]) {
		withDowntime := k.Timer
		k.Resume = resume
		k.Timer = func(s *savepoint.State[blitz]) (time.Time, savepoint.Event[blitz]) {
			if asks {
				withDowntime(s)
			}
			return s.Value.Deadline, blitzLost{}
		}
	})
	s.db.Downtime(time.Now())
	s.startTimers()
	return s
}

// An undo postpones a timer by an hour. That must not apply to the deadline of the next move,
// although an outage is long enough to have extended the old deadline as far.
func TestPostponed_NotTheNextDeadline(t *testing.T) {
	for _, asks := range []bool{false, true} {
		t.Run(fmt.Sprint("asks=", asks), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := serveFixed(t, dbtest.NewPath(t), asks, nil)
				s.move("g")
				time.Sleep(time.Hour)
				require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
				s.move("g")
				s.close()
				time.Sleep(time.Minute)
				serveFixed(t, s.db.Path(), asks, nil).losesIn(0)
			})
		})
	}
}

// A player is quick to write after the restart, before the overdue timer fires.
func TestPostponed_NotAfterAChat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serveFixed(t, dbtest.NewPath(t), false, nil)
		s.move("g")
		time.Sleep(time.Hour)
		require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
		s.move("g")
		s.close()
		time.Sleep(time.Minute)
		s = openBlitz(t, s.db.Path(), savepoint.Options{}, func(k *savepoint.Kind[blitz]) { k.Timer = blitzKind(1).Timer })
		s.db.Downtime(time.Now())
		dbtest.AppendAll(t, s.Store, "g", blitzChat{})
		s.startTimers()
		s.losesIn(0)
	})
}

// A player moves with 10 seconds left, and the move is undone after an outage.
func TestResume_TimerWithoutDowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serveFixed(t, dbtest.NewPath(t), false, resumeBlitz)
		s.move("g")
		time.Sleep(seconds(20))
		s.move("g")
		s.close()
		time.Sleep(seconds(20))
		s = serveFixed(t, s.db.Path(), false, resumeBlitz)
		require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
		s.losesIn(seconds(10))
	})
}

// A postponed timer gets the time that it had, which does not include the outages in its turn.
func TestPostponed_ByOneTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noResume := func(k *savepoint.Kind[blitz]) { k.Resume = nil }
		s := serveBlitz(t, dbtest.NewPath(t), savepoint.Options{}, noResume)
		s.move("g")
		s.close()
		time.Sleep(time.Hour)
		s = serveBlitz(t, s.db.Path(), savepoint.Options{}, noResume)
		time.Sleep(seconds(35))
		require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
		s.losesIn(blitzTurn)
	})
}

type keptTurn struct{ Started, Deadline, Lost time.Time }

var keptTurns = keep.Kind[keptTurn]{Name: "turn", Deadline: func(g *keptTurn) time.Time { return g.Deadline }}

// A turnServer runs the game "g" of package keep, whose kind has no Resume.
type turnServer struct {
	*keep.Store[keptTurn]
	t  *testing.T
	db *savepoint.DB

	mu   sync.Mutex
	game *keptTurn
}

// serveTurns loads the game and starts its timer. If credits is set, the timer gives the player
// the time of outages back, as the documentation of keep recommends.
func serveTurns(t *testing.T, e engine.Engine, credits bool, before ...func(*savepoint.DB)) *turnServer {
	db := dbtest.Open(t, "games", &savepoint.Options{Engine: e})
	store, err := keep.Register(db, keptTurns)
	require.NoError(t, err)
	s := &turnServer{Store: store, t: t, db: db, game: &keptTurn{}}
	if loaded, err := store.Load(t.Context(), "g"); err == nil {
		s.game = loaded.Value
	}
	for _, fn := range before {
		fn(db)
	}
	go func() { // The tests check that the timer fires.
		_ = store.RunTimers(t.Context(), func(ctx context.Context, id string) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			g := s.game
			var down time.Duration
			if credits {
				down = db.Downtime(g.Started)
			}
			if down > 0 {
				g.Started, g.Deadline = time.Now(), g.Deadline.Add(down)
			} else if !time.Now().Before(g.Deadline) {
				g.Lost, g.Deadline = time.Now(), time.Time{}
			}
			_, err := store.Save(ctx, id, g)
			return err
		})
	}()
	synctest.Wait()
	return s
}

// callDowntime stands for another part of the application that uses Downtime.
func callDowntime(db *savepoint.DB) { db.Downtime(time.Now()) }

func (s *turnServer) move() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.game.Started, s.game.Deadline = time.Now(), time.Now().Add(blitzTurn)
	dbtest.Must(s.t)(s.Save(s.t.Context(), "g", s.game))
}

func (s *turnServer) undo() {
	s.mu.Lock()
	defer s.mu.Unlock()
	dbtest.Must(s.t)(s.Revert(s.t.Context(), "g", s.game, dbtest.Undo))
}

// timeLeft waits until the player has lost, and returns how long that took.
func (s *turnServer) timeLeft() time.Duration {
	now := time.Now()
	time.Sleep(5 * time.Minute)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.game.Lost.Sub(now)
}

// A timeout is undone, and two outages interrupt the turn that the player gets for it.
func TestPostponed_KeepGameKeepsItsExtension(t *testing.T) {
	for _, outage := range []time.Duration{seconds(10), time.Hour} {
		for name, before := range map[string]func(*savepoint.DB){"first use": func(*savepoint.DB) {}, "used before": callDowntime} {
			t.Run(fmt.Sprint(outage, "/", name), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := faulty.New(faulty.KeepOpen())
					s := serveTurns(t, e, true)
					s.move()
					time.Sleep(time.Minute)
					s.undo()
					for range 2 {
						time.Sleep(seconds(2))
						require.NoError(t, s.db.Close())
						time.Sleep(outage)
						s = serveTurns(t, e, true, before)
					}
					assert.Equal(t, seconds(26), s.timeLeft())
				})
			})
		}
	}
}

func TestPostponed_NotTheNextDeadlineOfAKeepGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := faulty.New(faulty.KeepOpen())
		s := serveTurns(t, e, false)
		s.move()
		time.Sleep(time.Hour)
		s.undo()
		s.move()
		require.NoError(t, s.db.Close())
		time.Sleep(time.Minute)
		assert.Zero(t, serveTurns(t, e, false, callDowntime).timeLeft())
	})
}

// One server saves a postponed deadline with an outage added. The next one must still postpone it,
// although it has not called Downtime yet.
func TestPostponed_KeepGameCreditedByAnEarlierServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := faulty.New(faulty.KeepOpen())
		s := serveTurns(t, e, false)
		s.move()
		time.Sleep(time.Minute)
		s.undo()
		require.NoError(t, s.db.Close())
		time.Sleep(time.Hour)
		require.NoError(t, serveTurns(t, e, true).db.Close())
		assert.Equal(t, blitzTurn, serveTurns(t, &flakyCauses{Engine: e}, true).timeLeft())
	})
}

// flakyCauses is unavailable for the first read of the note that records the use of Downtime.
type flakyCauses struct {
	*faulty.Engine
	failed atomic.Bool
}

func (e *flakyCauses) Note(ctx context.Context, name string) ([]byte, error) {
	if name == record.NoteOutageCauses && !e.failed.Swap(true) {
		return nil, engine.ErrUnavailable
	}
	return e.Engine.Note(ctx, name)
}

// An application that never calls Downtime cannot have added an outage to a deadline.
func TestPostponed_NotAfterAnUnrelatedSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := faulty.New(faulty.KeepOpen())
		s := serveTurns(t, e, false)
		s.move()
		time.Sleep(time.Hour)
		s.undo()
		s.move()
		require.NoError(t, s.db.Close())
		time.Sleep(time.Minute)

		db := dbtest.Open(t, "games", &savepoint.Options{Engine: e})
		store, err := keep.Register(db, keptTurns)
		require.NoError(t, err)
		loaded, err := store.Load(t.Context(), "g")
		require.NoError(t, err)
		*loaded.Value = keptTurn{Deadline: s.game.Deadline}
		dbtest.Must(t)(store.Save(t.Context(), "g", loaded.Value))
		require.NoError(t, db.Close())
		assert.Zero(t, serveTurns(t, e, false).timeLeft())
	})
}
