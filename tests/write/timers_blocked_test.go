package write_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// fullDisk rejects what the file engine rejects on a full disk: steps that add data, but not
// deletions or changes to a head.
func fullDisk() faulty.Fault {
	return faulty.RejectSteps(func(_, _ int, s engine.Step) error {
		if w := s.Writes[0]; len(w.Events)+len(w.Snapshots) > 0 && !w.Deleted {
			return fmt.Errorf("%w: %w", engine.ErrDiskFull, engine.ErrNothingStored)
		}
		return nil
	})
}

// tryMove makes a move that must fail.
func (s *blitzServer) tryMove(id string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Millisecond)
	defer cancel()
	_, err := s.Append(ctx, id, blitzMove{})
	require.Error(s.t, err)
}

// losesWithin is like losesIn, but allows the time that RunTimers takes to notice a working store.
func (s *blitzServer) losesWithin(left time.Duration) {
	s.t.Helper()
	now := time.Now()
	time.Sleep(left + time.Minute)
	got := dbtest.Load(s.t, s.Store, "g").Value.Lost.Sub(now)
	assert.GreaterOrEqual(s.t, got, left)
	assert.LessOrEqual(s.t, got, left+seconds(1)+time.Millisecond)
}

// The store fails 10 seconds into a turn. One player tries to move, and then nobody does.
func TestDowntime_StoreFails(t *testing.T) {
	unreachable := fmt.Errorf("%w: %w", engine.ErrUnavailable, engine.ErrNothingStored)
	for name, fault := range map[string]faulty.Fault{
		"full disk":      fullDisk(),
		"failed commits": faulty.FailCommits(fmt.Errorf("%w: %w", faulty.ErrDisk, engine.ErrNothingStored)),
		"failed loads":   faulty.FailLoads(unreachable),
	} {
		for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
			for _, length := range []time.Duration{seconds(3), seconds(100)} {
				t.Run(fmt.Sprint(name, "/", strategy, "/", length), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						var log bytes.Buffer
						f, began := faulty.New(), time.Now()
						o := savepoint.Options{Engine: f, NoVerify: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
						o.Cache.Off = true
						s := serveBlitz(t, "games", o, func(k *savepoint.Kind[blitz]) { k.Strategy = strategy })
						s.move("g")
						time.Sleep(seconds(10))
						heal := f.Inject(fault)
						s.tryMove("other")
						time.Sleep(length)
						assert.Equal(t, length, s.db.Downtime(began), "the outage counts while it lasts")
						heal()
						s.losesWithin(seconds(20))
						s.close()
						assert.NotContains(t, log.String(), "different time")
						assert.NotContains(t, log.String(), "was rejected")
					})
				})
			}
		}
	}
}

func TestDowntime_OnlyNewDataEndsAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := faulty.New(), time.Now()
		s := serveBlitz(t, "games", savepoint.Options{Engine: f})
		s.move("g")
		s.move("old")
		dbtest.Must(t)(s.Snapshot(t.Context(), "g", savepoint.Because("mine"), savepoint.Tag("kept")))
		heal := f.Inject(fullDisk())
		s.tryMove("g")
		dbtest.Must(t)(s.Delete(t.Context(), "old"))
		time.Sleep(seconds(5) + time.Second/2)
		heal()
		s.move("other")
		time.Sleep(seconds(5))
		assert.Equal(t, seconds(5)+time.Second/2, s.db.Downtime(began))

		heal = f.Inject(fullDisk())
		s.tryMove("g")
		heal()
		dbtest.Must(t)(s.Delete(t.Context(), "other"))
		time.Sleep(seconds(5))
		var last savepoint.SnapshotInfo
		for info, err := range s.Snapshots(t.Context(), "g", savepoint.SnapshotRange{Tag: "kept"}) {
			require.NoError(t, err)
			last = info
		}
		assert.Equal(t, "mine", last.Reason, "a probe keeps the reason and tags of the snapshot that it replaces")
		assert.Less(t, s.db.Downtime(began), seconds(8))
	})
}

func TestDowntime_CommitHangs(t *testing.T) {
	for _, length := range []time.Duration{seconds(5), seconds(100)} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			f := faulty.New()
			s := serveBlitz(t, "games", savepoint.Options{Engine: f, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			s.move("g")
			time.Sleep(seconds(10))
			f.Inject(faulty.NextCommit(func(c faulty.Commit) error { time.Sleep(length); return c.Run() }))
			s.move("other")
			s.losesIn(seconds(19)) // The commit's first second is not an outage.
			s.close()
			assert.NotContains(t, log.String(), "different time")
		})
	}
}

func TestDowntime_LeaseIsUncertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner := memory.New().Own()
		s := serveBlitz(t, "games", savepoint.Options{Engine: owner})
		s.move("g")
		time.Sleep(seconds(10))
		owner.SetUnsure(true)
		s.tryMove("g")
		time.Sleep(seconds(40))
		owner.SetUnsure(false)
		s.losesWithin(seconds(20))
	})
}

// The server is blocked for 100 seconds, beginning 10 seconds into a turn and 4 seconds after the
// last record. The next server starts an hour after its end.
func TestDowntime_BlockedAndRestarted(t *testing.T) {
	for name, c := range map[string]struct {
		fault faulty.Fault
		heals bool
		left  int // seconds
	}{
		"after the outage":  {fullDisk(), true, 20},
		"during the outage": {fullDisk(), false, 20},
		"writing stops":     {faulty.FailCommits(faulty.ErrDisk), false, 24},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, began := faulty.NewMemory(faulty.KeepOpen()), time.Now()
				s := serveBlitz(t, "games", savepoint.Options{Engine: f})
				s.move("g")
				time.Sleep(seconds(6))
				s.move("other")
				time.Sleep(seconds(4))
				heal := f.Inject(c.fault)
				s.tryMove("g")
				time.Sleep(seconds(100))
				assert.Equal(t, seconds(100), s.db.Downtime(began))
				if c.heals {
					heal()
					s.move("other")
					synctest.Wait()
					heal = f.Inject(faulty.FailCommits(faulty.ErrDisk)) // Close stores no note, as in a crash.
					s.tryMove("other")
				}
				_ = s.db.Close() // It may report the failure.
				heal()
				time.Sleep(time.Hour)
				serveBlitz(t, "games", savepoint.Options{Engine: f}).losesIn(seconds(c.left))
			})
		})
	}
}

func TestDowntime_SharedStoreFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		defer store.Close()
		f := faulty.Wrap(store.Share())
		s := serveBlitz(t, "games", savepoint.Options{Engine: f, Shared: true})
		heal := f.Inject(fullDisk())
		s.tryMove("g")
		time.Sleep(seconds(5))
		assert.Zero(t, s.db.Downtime(time.Time{}))
		heal()
		s.move("g")
	})
}

func TestDowntime_KeepGameOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := faulty.New()
		s := serveTurns(t, f, true)
		s.move()
		time.Sleep(seconds(10))
		heal := f.Inject(fullDisk())
		_, err := s.Save(t.Context(), "other", &keptTurn{})
		require.ErrorIs(t, err, savepoint.ErrDiskFull)
		time.Sleep(seconds(5))
		heal()
		assert.InDelta(t, 20.5, s.timeLeft().Seconds(), 0.5)
		dbtest.Must(t)(s.Save(t.Context(), "other", &keptTurn{})) // Otherwise Close reports the failure.
	})
}
