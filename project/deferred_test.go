//go:build slow

package project_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
)

// A faultyServer is a database whose engine the test can delay or cut off.
type faultyServer struct {
	store  *memory.Engine
	kind   savepoint.Kind[Score]
	db     *savepoint.DB
	scores *savepoint.Store[Score]
	fault  atomic.Pointer[func(context.Context, string) error] // as for onCalls
}

func openFaulty(t *testing.T, o savepoint.Options, k savepoint.Kind[Score]) *faultyServer {
	s := &faultyServer{store: memory.New(), kind: k}
	o.Engine = faulty.WrapMemory(s.store.Share(), onCalls(func(ctx context.Context, call string) error {
		if f := s.fault.Load(); f != nil {
			return (*f)(ctx, call)
		}
		return nil
	}))
	s.db = openWith(t, "scores", o)
	s.scores = must(savepoint.Register(s.db, k))
	return s
}

func (s *faultyServer) inject(f func(context.Context, string) error) { s.fault.Store(&f) }

func (s *faultyServer) cutOff() {
	s.inject(func(context.Context, string) error { return engine.ErrUnavailable })
}

// hangSaves makes each save of the position wait until its context is done.
func (s *faultyServer) hangSaves() {
	s.inject(func(ctx context.Context, call string) error {
		if call != "write feed/p" {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	})
}

// play makes a move in each game, 5 ms apart.
func (s *faultyServer) play(t *testing.T, ids ...string) {
	for _, id := range ids {
		add(t, s.scores, id, 1)
		pass(5 * time.Millisecond)
	}
}

// assertSurvivesCrash lets the server store nothing more, and runs the projection in a new one.
func (s *faultyServer) assertSurvivesCrash(t *testing.T) {
	t.Helper()
	s.cutOff()
	db := openOn(t, s.store, savepoint.Options{})
	must(savepoint.Register(db, s.kind))
	p := launch(t, db, project.Options{}, nil)
	pass(time.Second)
	assert.NoError(t, p.ended(), "Run has stopped")
	assert.Zero(t, db.Stats().Feeds["p"].Losses, "losses")
}

func TestDeferred_RemovalWhileHandlerRuns(t *testing.T) {
	removals := map[string]func(context.Context, *faultyServer){
		"Purge":   func(ctx context.Context, s *faultyServer) { must(0, s.scores.Purge(ctx, "m")) },
		"Compact": func(ctx context.Context, s *faultyServer) { must(s.scores.Compact(ctx, "m", savepoint.AtSeq(3))) },
		"Retain":  func(ctx context.Context, s *faultyServer) { must(s.db.Retain(ctx)) },
	}
	for name, remove := range removals {
		bubble(t, name, func(t *testing.T) {
			k := scoreKind()
			k.Retention.MaxRecords = 1
			s := openFaulty(t, savepoint.Options{RetainUnread: -1}, k)
			p := launch(t, s.db, project.Options{}, func(context.Context, []savepoint.AnyRecord) error {
				time.Sleep(2 * time.Millisecond) // stores a result
				return nil
			})
			s.play(t, "other")
			must(s.scores.Update(t.Context(), "m", func(m *savepoint.Machine[Score]) error {
				return errors.Join(m.Append(Scored{1}), m.Append(Scored{2}), m.Append(Scored{3}))
			}))
			pass(time.Millisecond)
			remove(t.Context(), s)
			pass(50 * time.Millisecond)
			require.NoError(t, p.ended())
			require.Len(t, p.points(), 4)
			s.assertSurvivesCrash(t)
		})
	}
}

// Retain saves a deferred position without the projection's knowledge.
func TestDeferred_OutageRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := scoreKind()
		k.Retention.MaxRecords = 100
		s := openFaulty(t, savepoint.Options{Shared: true}, k)
		p := launch(t, s.db, project.Options{}, nil)
		s.play(t, "m", "m", "m")
		must(s.db.Retain(t.Context()))
		s.play(t, "m", "m")
		require.Len(t, p.points(), 5)
		s.cutOff()
		pass(2 * time.Minute)
		s.fault.Store(nil)
		pass(5 * time.Minute)
		assert.Len(t, p.points(), 5)
	})
}

// A write to a file cannot be canceled.
func TestDeferred_HungSaveShowsInHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openFaulty(t, savepoint.Options{}, scoreKind())
		p := launch(t, s.db, project.Options{}, nil)
		s.play(t, "m", "m")
		release := make(chan struct{})
		defer close(release)
		s.inject(func(_ context.Context, call string) error {
			if call == "write feed/p" {
				<-release
			}
			return nil
		})
		s.play(t, "m")
		pass(time.Hour)
		require.Len(t, p.points(), 3)
		assert.NotZero(t, s.db.Stats().Feeds["p"].Lag)
		assert.NotEmpty(t, reasons(s.db))
	})
}

func TestDeferred_FeedPosDoesNotWaitForSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openFaulty(t, savepoint.Options{}, scoreKind())
		launch(t, s.db, project.Options{}, nil)
		s.play(t, "m")
		s.hangSaves()
		s.play(t, "m")
		began := time.Now()
		must(s.db.FeedPos(t.Context(), "another reader"))
		assert.Less(t, time.Since(began), 100*time.Millisecond)
	})
}

func TestDeferred_PurgeFromHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openFaulty(t, savepoint.Options{}, scoreKind())
		p := launch(t, s.db, project.Options{}, func(ctx context.Context, records []savepoint.AnyRecord) error {
			if records[0].ID == "m" {
				return s.scores.Purge(ctx, "m")
			}
			return nil
		})
		s.play(t, "other", "m")
		pass(50 * time.Millisecond)
		require.Len(t, p.points(), 2)
		s.assertSurvivesCrash(t)
	})
}

func TestDeferred_CloseWhileHandlerRuns(t *testing.T) {
	for _, shared := range []bool{false, true} {
		for _, closer := range []string{"handler", "caller"} {
			bubble(t, closer, func(t *testing.T) {
				s := openFaulty(t, savepoint.Options{Shared: shared}, scoreKind())
				release := make(chan struct{})
				defer close(release)
				launch(t, s.db, project.Options{}, func(_ context.Context, records []savepoint.AnyRecord) error {
					if records[0].ID != "last" {
						return nil
					}
					if closer == "handler" {
						assert.NoError(t, s.db.Close())
					}
					<-release
					return nil
				})
				s.play(t, "m", "m", "m", "last")
				require.NoError(t, s.db.Close())
				assert.EqualValues(t, 3, must(openOn(t, s.store, savepoint.Options{ReadOnly: true}).FeedPos(t.Context(), "p")))
			})
		}
	}
}

// The documentation of Pause says that reads continue.
func TestDeferred_FeedPosOnAnotherGoroutineDuringPause(t *testing.T) {
	db := openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{})
	scores := must(savepoint.Register(db, scoreKind()))
	launch(t, db, project.Options{}, nil)
	for i := range 3 {
		reach(t, db, "p", add(t, scores, "m", i))
	}
	read := make(chan error, 1)
	require.NoError(t, db.Pause(t.Context(), func() error {
		go func() {
			_, err := db.FeedPos(t.Context(), "p")
			read <- err
		}()
		return <-read
	}))
}

func TestDeferred_FeedPosInPauseAgreesWithStats(t *testing.T) {
	db := openWith(t, filepath.Join(t.TempDir(), "scores.db"), savepoint.Options{})
	scores := must(savepoint.Register(db, scoreKind()))
	launch(t, db, project.Options{}, nil)
	var last uint64
	for i := range 3 {
		last = add(t, scores, "m", i)
		reach(t, db, "p", last)
	}
	require.NoError(t, db.Pause(t.Context(), func() error {
		assert.Equal(t, last, must(db.FeedPos(t.Context(), "p")), "FeedPos")
		assert.Equal(t, last, db.Stats().Feeds["p"].Pos, "Stats")
		return nil
	}))
}

func TestDeferred_StopOnFile(t *testing.T) {
	stops := map[string]func(*savepoint.DB){
		"Close": func(db *savepoint.DB) { _ = db.Close() },
		"expired Shutdown": func(db *savepoint.DB) {
			ctx, cancel := context.WithTimeout(context.Background(), 50*time.Microsecond)
			defer cancel()
			_ = db.Shutdown(ctx)
			_ = db.Close()
		},
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			for range 3 {
				path := filepath.Join(t.TempDir(), "scores.db")
				db := openWith(t, path, savepoint.Options{})
				scores := must(savepoint.Register(db, scoreKind()))
				p := launch(t, db, project.Options{}, nil)
				var last uint64
				for i := range 3 {
					last = add(t, scores, "m", i)
					reach(t, db, "p", last)
				}
				stop(db)
				_ = p.wait()
				// The file may still be closing.
				assert.Equal(t, last, must(openWith(t, path, savepoint.Options{LockTimeout: time.Minute}).FeedPos(t.Context(), "p")))
			}
		})
	}
}

// During an outage each attempt takes its whole timeout, so a further one would delay the stop.
func TestDeferred_FailedSaveIsRepeatedOnceAtStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openFaulty(t, savepoint.Options{}, scoreKind())
		p := launch(t, s.db, project.Options{}, nil)
		pass(time.Second)
		var saves atomic.Int64
		s.inject(func(ctx context.Context, call string) error {
			if call != "write feed/p" {
				return nil
			}
			saves.Add(1)
			<-ctx.Done()
			return ctx.Err()
		})
		s.play(t, "m")
		p.stop()
		assert.Error(t, p.wait())
		assert.EqualValues(t, 2, saves.Load())
	})
}
