package write_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A blitzServer is a process whose turn timer omits downtime. It is meant for a synctest bubble.
type blitzServer struct {
	*savepoint.Store[blitz]
	t          *testing.T
	db         *savepoint.DB
	stopTimers func()
}

// openBlitz opens a database as a tool does, without running timers.
func openBlitz(t *testing.T, path string, o savepoint.Options, changes ...func(*savepoint.Kind[blitz])) *blitzServer {
	t.Helper()
	db, kind := dbtest.Open(t, path, &o), blitzKind(1)
	kind.Resume = resumeBlitz
	kind.Timer = func(s *savepoint.State[blitz]) (time.Time, savepoint.Event[blitz]) {
		return s.Value.Deadline.Add(db.Downtime(s.Value.Deadline.Add(-blitzTurn))), blitzLost{}
	}
	for _, change := range changes {
		change(&kind)
	}
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	return &blitzServer{Store: s, t: t, db: db}
}

// serveBlitz is like openBlitz, and starts the timers.
func serveBlitz(t *testing.T, path string, o savepoint.Options, changes ...func(*savepoint.Kind[blitz])) *blitzServer {
	t.Helper()
	s := openBlitz(t, path, o, changes...)
	s.startTimers()
	return s
}

func (s *blitzServer) startTimers() {
	ctx, cancel := context.WithCancel(s.t.Context())
	go func() { _ = s.RunTimers(ctx) }() // The tests check that they fire.
	s.stopTimers = func() { cancel(); synctest.Wait() }
	synctest.Wait()
}

func (s *blitzServer) move(id string) { dbtest.AppendAll(s.t, s.Store, id, blitzMove{}) }

func (s *blitzServer) close() { require.NoError(s.t, s.db.Close()) }

// crash returns the path of the file as a crash would leave it now.
func (s *blitzServer) crash() string {
	path := dbtest.Engines["file"](s.t)
	require.NoError(s.t, s.db.Pause(s.t.Context(), func() error {
		b, err := os.ReadFile(s.db.Path())
		return errors.Join(err, os.WriteFile(path, b, 0o600))
	}))
	s.close()
	return path
}

// losesIn checks how much time the player of game "g" has left.
func (s *blitzServer) losesIn(left time.Duration) {
	s.t.Helper()
	now := time.Now()
	time.Sleep(left + time.Minute)
	assert.Equal(s.t, left, dbtest.Load(s.t, s.Store, "g").Value.Lost.Sub(now))
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

// Each case begins 10 seconds into a turn, 4 seconds after the last record. It ends the server and
// returns the file that the next one opens 100 seconds later.
func TestDowntime_Outages(t *testing.T) {
	callOff := func(s *blitzServer) {
		no := errors.New("the successor has died")
		require.ErrorIs(s.t, s.db.Shutdown(succession.WithLeaving(s.t.Context(), succession.Leaving{LastCall: func() error { return no }})), no)
	}
	stop := func(s *blitzServer) string { s.close(); return s.db.Path() }
	for name, c := range map[string]struct {
		end  func(s *blitzServer, o savepoint.Options) string
		left int // seconds
	}{
		"close": {func(s *blitzServer, _ savepoint.Options) string { return stop(s) }, 20},
		"crash": {func(s *blitzServer, _ savepoint.Options) string { return s.crash() }, 24},
		"timers stop first": {func(s *blitzServer, _ savepoint.Options) string {
			s.stopTimers()
			time.Sleep(seconds(5))
			return stop(s)
		}, 20},
		"moves after the timers stop": {func(s *blitzServer, _ savepoint.Options) string {
			s.stopTimers()
			time.Sleep(seconds(5))
			s.move("other")
			return stop(s)
		}, 15},
		"backup file": {func(s *blitzServer, _ savepoint.Options) string {
			path := dbtest.Engines["file"](s.t)
			_, err := s.db.BackupFile(s.t.Context(), path)
			require.NoError(s.t, err)
			time.Sleep(seconds(5))
			s.move("other")
			s.close()
			return path
		}, 24},
		"several outages": {func(s *blitzServer, o savepoint.Options) string {
			for range 3 {
				s.close()
				time.Sleep(time.Hour)
				s = serveBlitz(s.t, s.db.Path(), o)
				time.Sleep(seconds(2))
			}
			return stop(s)
		}, 14},
		"crash without a record": {func(s *blitzServer, o savepoint.Options) string {
			s.close()
			time.Sleep(time.Hour)
			s = serveBlitz(s.t, s.db.Path(), o)
			time.Sleep(seconds(2))
			return s.crash()
		}, 20},
		"a tool writes after a crash": {func(s *blitzServer, o savepoint.Options) string {
			path := s.crash()
			time.Sleep(time.Hour)
			tool := openBlitz(s.t, path, o)
			tool.move("other")
			return stop(tool)
		}, 24},
		"called off, then close": {func(s *blitzServer, _ savepoint.Options) string {
			callOff(s)
			time.Sleep(seconds(5))
			return stop(s)
		}, 15},
		"called off, then crash": {func(s *blitzServer, _ savepoint.Options) string {
			callOff(s)
			time.Sleep(seconds(5))
			s.move("other")
			time.Sleep(seconds(5))
			return s.crash()
		}, 15},
	} {
		for _, encrypted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/encrypted=", encrypted), func(t *testing.T) {
				long.OneIn(t, 3)
				synctest.Test(t, func(t *testing.T) {
					var o savepoint.Options
					if encrypted {
						o.Encryption = encryption.File(dbtest.KeyFile(t, 1))
					}
					s := serveBlitz(t, dbtest.Engines["file"](t), o)
					s.move("g")
					time.Sleep(seconds(6))
					s.move("other")
					time.Sleep(seconds(4))
					path := c.end(s, o)
					time.Sleep(seconds(100))
					serveBlitz(t, path, o).losesIn(seconds(c.left))
				})
			})
		}
	}
}

func TestDowntime_ContinuousBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o savepoint.Options
		o.Backup.Target = backup.Dir(t.TempDir())
		s := serveBlitz(t, dbtest.Engines["file"](t), o)
		s.move("g")
		for range 2 {
			time.Sleep(seconds(5))
			s.close()
			time.Sleep(time.Hour)
			s = serveBlitz(t, s.db.Path(), o)
		}
		time.Sleep(seconds(5))
		s.move("other")
		time.Sleep(seconds(5))
		path := dbtest.Engines["file"](t)
		_, err := backup.Restore(t.Context(), o.Backup.Target, path, backup.Moment{})
		require.NoError(t, err)
		s.close()
		time.Sleep(time.Hour)
		serveBlitz(t, path, savepoint.Options{}).losesIn(seconds(15))
	})
}

// A release without Downtime stores no note, and a corrupt note counts as missing.
func TestDowntime_WithoutNote(t *testing.T) {
	for _, note := range [][]byte{nil, []byte("corrupt")} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New()
			defer store.Close()
			s := openBlitz(t, "games", savepoint.Options{Engine: store.Share()})
			s.move("g")
			time.Sleep(seconds(6))
			s.move("other")
			s.close()
			require.NoError(t, store.SetNote(t.Context(), record.NoteDowntime, note))
			time.Sleep(time.Hour)
			serveBlitz(t, "games", savepoint.Options{Engine: store.Share()}).losesIn(seconds(24))
		})
	}
}

func TestDowntime_EndsWhenTimersStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		s := serveBlitz(t, dbtest.Engines["file"](t), savepoint.Options{})
		assert.Zero(t, s.db.Downtime(time.Time{}), "a new database")
		s.close()
		time.Sleep(seconds(20))
		s = openBlitz(t, s.db.Path(), savepoint.Options{})
		time.Sleep(seconds(5))
		assert.Equal(t, seconds(20), s.db.Downtime(began))
		for range 2 {
			s.startTimers()
			assert.Equal(t, seconds(25), s.db.Downtime(began))
			assert.Equal(t, seconds(15), s.db.Downtime(began.Add(seconds(10))))
			assert.Zero(t, s.db.Downtime(time.Now()))
			s.stopTimers()
			time.Sleep(seconds(5))
		}
		s.close()
		time.Sleep(time.Hour)
		reader := openBlitz(t, s.db.Path(), savepoint.Options{ReadOnly: true})
		assert.Equal(t, seconds(25), reader.db.Downtime(began), "ReadOnly omits the current outage")
	})
	assert.Zero(t, (*savepoint.DB)(nil).Downtime(time.Time{}))
}

func TestDowntime_Shared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		defer store.Close()
		s := serveBlitz(t, "games", savepoint.Options{Engine: store.Share(), Shared: true})
		s.move("g")
		s.close()
		time.Sleep(seconds(20))
		serveBlitz(t, "games", savepoint.Options{Engine: store.Share(), Shared: true}).losesIn(seconds(10))
		note, err := store.Note(t.Context(), record.NoteDowntime)
		require.NoError(t, err)
		assert.Nil(t, note)
	})
}

// An outage that the clock has yet to reach again must not extend the turns that begin before it.
func TestDowntime_ClockGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead := savepoint.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }}
		s := serveBlitz(t, dbtest.Engines["file"](t), ahead)
		s.move("other")
		s.close()
		time.Sleep(seconds(20))
		serveBlitz(t, s.db.Path(), ahead).close()

		s = serveBlitz(t, s.db.Path(), savepoint.Options{})
		assert.Zero(t, s.db.Downtime(time.Time{}))
		s.move("g")
		time.Sleep(seconds(10))
		s.close()
		time.Sleep(seconds(100))
		serveBlitz(t, s.db.Path(), savepoint.Options{}).losesIn(seconds(20))
	})
}

// A player has used 25 seconds of a turn that an outage interrupted, and then moves or times out.
// An undo gives them the same time as it would without any outage.
func TestDowntime_Undo(t *testing.T) {
	for name, c := range map[string]struct {
		before, after time.Duration // outages before and after the end of the turn
		timeout       bool
		undoAfter     time.Duration
		left          time.Duration
	}{
		"immediately":          {before: seconds(20), undoAfter: seconds(1), left: seconds(5)},
		"later":                {before: seconds(20), undoAfter: seconds(28), left: seconds(5)},
		"after another outage": {before: seconds(20), after: time.Hour, undoAfter: seconds(28), left: seconds(5)},
		"a timeout":            {before: seconds(20), timeout: true, undoAfter: seconds(28), left: blitzTurn},
		"a timeout, a deploy":  {after: time.Second / 20, timeout: true, undoAfter: time.Minute, left: blitzTurn},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := serveBlitz(t, dbtest.Engines["file"](t), savepoint.Options{})
				restart := func(outage time.Duration) {
					s.close()
					time.Sleep(outage)
					s = serveBlitz(t, s.db.Path(), savepoint.Options{})
				}
				s.move("g")
				time.Sleep(seconds(5))
				restart(c.before)
				if time.Sleep(seconds(20)); c.timeout {
					time.Sleep(seconds(5))
					synctest.Wait()
				} else {
					s.move("g")
				}
				restart(c.after)
				time.Sleep(c.undoAfter)
				require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
				s.losesIn(c.left)
			})
		})
	}
}

// Without Resume an undo postpones the timer, and a later outage must not cancel that.
func TestDowntime_Postponed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noResume := func(k *savepoint.Kind[blitz]) { k.Resume = nil }
		s := serveBlitz(t, dbtest.Engines["file"](t), savepoint.Options{}, noResume)
		s.move("g")
		time.Sleep(seconds(35))
		require.NoError(t, dbtest.Revert(t, s.Store, "g", dbtest.Undo))
		time.Sleep(seconds(2))
		s.close()
		time.Sleep(seconds(20))
		serveBlitz(t, s.db.Path(), savepoint.Options{}, noResume).losesIn(seconds(28))
	})
}

// 1,000 players need up to 25 seconds for a move, and the server is down for 20. A player cannot
// think while it is down. With that many games the next start uses the stored list of games in
// play.
func TestDowntime_NoPlayerLosesATurn(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	lost := func(changes ...func(*savepoint.Kind[blitz])) (n int) {
		synctest.Test(t, func(t *testing.T) {
			const stopAt, outage = 30 * time.Second, 20 * time.Second
			var s atomic.Pointer[blitzServer]
			s.Store(serveBlitz(t, filepath.Join(t.TempDir(), "game.db"), savepoint.Options{}, changes...))
			began, rng := time.Now(), rand.New(rand.NewPCG(1, 2))
			var players sync.WaitGroup
			for i := range 1000 {
				// Half seconds, so that no move coincides with the restart and moves share commits.
				first := seconds(rng.IntN(25)) + time.Second/2
				second := first + seconds(1+rng.IntN(25))
				if second > stopAt {
					second += outage
				}
				players.Go(func() {
					for _, at := range []time.Duration{first, second} {
						time.Sleep(time.Until(began.Add(at)))
						_, err := s.Load().Append(t.Context(), fmt.Sprint(i), blitzMove{})
						assert.NoError(t, err)
					}
				})
			}
			time.Sleep(stopAt)
			s.Load().close()
			time.Sleep(outage)
			s.Store(serveBlitz(t, s.Load().db.Path(), savepoint.Options{}, changes...))
			players.Wait()
			for i := range 1000 {
				// A timeout before the second move cost the player a turn.
				if g := dbtest.Load(t, s.Load().Store, fmt.Sprint(i)).Value; !g.Lost.IsZero() && g.Lost.Before(g.Deadline.Add(-blitzTurn)) {
					n++
				}
			}
			time.Sleep(2 * blitzTurn)
			for h, err := range s.Load().List(t.Context(), savepoint.ListOptions{Phase: "playing"}) {
				require.Fail(t, "a timer has not fired", "%s: %v", h.ID, err)
			}
		})
		return n
	}
	assert.Zero(t, lost())
	unfair := lost(func(k *savepoint.Kind[blitz]) { k.Timer = blitzKind(1).Timer })
	t.Log(unfair, "players lose a turn without Downtime")
	assert.Greater(t, unfair, 100)
}
