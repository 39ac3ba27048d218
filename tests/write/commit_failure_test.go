//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestCommit_OneWriterAtATime registers kinds while writes are committed, and checks that SetNote
// never runs concurrently with Commit.
func TestCommit_OneWriterAtATime(t *testing.T) {
	ctx := t.Context()
	f := faulty.New()
	f.Inject(faulty.BeforeCommit(func() {
		for range 2000 {
			runtime.Gosched()
		}
	}))
	db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
	for i := range 20 {
		a := s.Go(ctx, "g", tally.Added{N: 1})
		_, err := savepoint.Register(db, tally.Kind(fmt.Sprint("kind", i), savepoint.Hybrid, tally.NoPolicy))
		require.NoError(t, err)
		require.NoError(t, a.Err())
	}
	require.NoError(t, db.Close())
	assert.Empty(t, f.Overlaps())
}

// TestCommit_Failure_NothingAcknowledgedIsLost makes each commit of a run fail in every way, once
// or permanently, with more writes queued behind it. It checks that:
//
//   - after reopening, acknowledged writes are present, rejected and aborted ones are absent, and
//     those in doubt are complete or absent;
//   - a retry with the same key stores each write exactly once, after reopening if writing has
//     stopped;
//   - after a failure that may have stored something, nothing more is acknowledged, and machines
//     without a write in doubt can still be read.
func TestCommit_Failure_NothingAcknowledgedIsLost(t *testing.T) {
	t.Parallel()
	full := fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)
	faults := map[string]func(at func(int) bool) faulty.Fault{
		"a step is refused": func(at func(int) bool) faulty.Fault {
			return faulty.RejectSteps(func(n, i int, _ engine.Step) error {
				if at(n) && i == 0 {
					return faulty.ErrDisk
				}
				return nil
			})
		},
		"another process": func(at func(int) bool) faulty.Fault {
			return faulty.RejectSteps(func(n, i int, s engine.Step) error {
				if at(n) && i == 0 {
					return &engine.Conflict{Machine: s.Writes[0].Machine, Want: s.Writes[0].Expect, Have: 77}
				}
				return nil
			})
		},
		"a step in doubt": func(at func(int) bool) faulty.Fault {
			return faulty.RejectSteps(func(n, i int, _ engine.Step) error {
				if at(n) && i == 0 {
					return engine.ErrInDoubt
				}
				return nil
			})
		},
		"the disk is full": func(at func(int) bool) faulty.Fault {
			return onlyAt(at, faulty.FailCommits(full))
		},
		"a sync failed, stored": func(at func(int) bool) faulty.Fault {
			return onlyAt(at, faulty.FailAfterStoring(faulty.ErrDisk))
		},
		"a sync failed, not stored": func(at func(int) bool) faulty.Fault {
			return onlyAt(at, faulty.FailCommits(faulty.ErrDisk))
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "the disk is full" || name == "a step in doubt" || long.Race())
			for first, strategy := range dbtest.Strategies {
				for n := long.Pick(first, 0); n < 12; n += long.Pick(len(dbtest.Strategies), 1) {
					for _, once := range []bool{true, false} {
						closeTells := name != "another process" // the other process has already written what Close would add
						failsAt(t, strategy, fault, closeTells, func(commit int) bool { return commit == n || (!once && commit > n) })
					}
				}
			}
		})
	}
}

// onlyAt limits a fault to the commits that at selects.
func onlyAt(at func(int) bool, fault faulty.Fault) faulty.Fault {
	return faulty.Fault{Commit: func(c faulty.Commit) error {
		if at(c.N) {
			return fault.Commit(c)
		}
		return c.Run()
	}}
}

// failsAt runs a series of writes, injects a fault into the commits that at selects, and checks
// what is stored after reopening.
func failsAt(t *testing.T, strategy savepoint.Strategy, fault func(func(int) bool) faulty.Fault, closeTells bool, at func(int) bool) {
	ctx := t.Context()
	f := faulty.New(faulty.KeepOpen(), faulty.BeforeCommit(runtime.Gosched))
	var struck atomic.Bool
	heal := f.Inject(fault(func(commit int) bool {
		if !at(commit) {
			return false
		}
		struck.Store(true)
		return true
	}))
	k := tally.Kind("tally", strategy, savepoint.SnapshotPolicy{Events: 3, Every: -1, Keep: 2, OnClose: savepoint.Off})
	db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
	type sent struct {
		id  string
		n   int64
		ack *savepoint.Ack
	}
	var all, again []sent
	for n := range int64(30) {
		w := sent{id: fmt.Sprint("g", n%3), n: n}
		w.ack = s.Go(ctx, w.id, tally.Added{N: n}, savepoint.Key(fmt.Sprint(n)))
		all = append(all, w)
		if n%7 == 6 {
			_ = db.Flush(ctx)
		}
	}
	_ = db.Flush(ctx)
	struck.Store(false)
	closed := db.Close()
	stopped := false
	for _, w := range all {
		switch err := w.ack.Err(); {
		case err == nil:
			require.False(t, stopped, "a write is acknowledged after writing has stopped")
			continue
		case errors.Is(err, savepoint.ErrStopped):
			stopped = strategy != savepoint.SnapshotOnly // under that strategy the acks of Go may resolve after later ones
		case errors.Is(err, savepoint.ErrInDoubt), errors.Is(err, savepoint.ErrAborted), errors.Is(err, savepoint.ErrDiskFull),
			errors.Is(err, savepoint.ErrConflict), errors.Is(err, faulty.ErrDisk), errors.Is(err, savepoint.ErrClosed):
		default:
			require.NoError(t, err)
		}
		again = append(again, w)
	}
	if len(again) == 0 { // only the digests that Close stores can have failed
		require.Equal(t, struck.Load() && closeTells, closed != nil, "%v", closed)
	}
	heal()
	db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
	doubts := map[int64]bool{}
	for _, w := range again {
		doubts[w.n] = true
		_, err := s.Append(ctx, w.id, tally.Added{N: w.n}, savepoint.Key(fmt.Sprint(w.n)))
		require.NoError(t, err)
	}
	for g := range int64(3) {
		id := fmt.Sprint("g", g)
		st, err := s.Load(ctx, id)
		require.NoError(t, err)
		assert.EqualValues(t, 10, st.Value.Count, "each write is stored once")
		assert.EqualValues(t, 135+10*g, st.Value.Sum)
		rep, err := s.Verify(ctx, id)
		require.NoError(t, err)
		assert.Empty(t, rep.Divergences)
		if strategy != savepoint.SnapshotOnly { // which keeps no records
			inOrderOfAcks(t, s, id, doubts)
		}
	}
	require.NoError(t, db.Close())
	require.Empty(t, f.Overlaps())
}

// inOrderOfAcks checks that the records of a machine are in the order of their acks, except those
// in doubts.
func inOrderOfAcks(t *testing.T, s *savepoint.Store[tally.State], id string, doubts map[int64]bool) {
	t.Helper()
	before := int64(-1)
	for _, rec := range dbtest.Records(t, s, id) {
		if n := rec.Event.(tally.Added).N; !doubts[n] {
			require.Greater(t, n, before)
			before = n
		}
	}
}

// TestCommit_Failure_StopsForGood fails a commit that may have been stored. Its group and the
// writes queued behind it are in doubt, and later writes return ErrStopped. Machines without such a
// write can still be read, and the engine receives no further commits.
func TestCommit_Failure_StopsForGood(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{Cache: savepoint.CacheOptions{Off: true}}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		for _, id := range []string{"a", "b"} {
			_, err := s.Append(ctx, id, tally.Added{N: 1})
			require.NoError(t, err)
		}
		gate := make(chan struct{})
		heal := f.Inject(faulty.Gate(gate), faulty.FailAfterStoring(faulty.ErrDisk))
		acks := []*savepoint.Ack{s.Go(ctx, "a", tally.Added{N: 2})}
		synctest.Wait()
		for range 5 {
			acks = append(acks, s.Go(ctx, "a", tally.Added{N: 2}))
		}
		close(gate)
		for _, a := range acks {
			require.ErrorIs(t, a.Err(), savepoint.ErrInDoubt)
			var d *savepoint.InDoubtError
			require.ErrorAs(t, a.Err(), &d)
			assert.NotEmpty(t, d.Token)
		}
		heal()
		commits := f.Commits()
		_, err := s.Append(ctx, "b", tally.Added{N: 2})
		require.ErrorIs(t, err, savepoint.ErrStopped)
		_, err = s.Load(ctx, "a")
		require.ErrorIs(t, err, savepoint.ErrInDoubt)
		st, err := s.Load(ctx, "b")
		require.NoError(t, err, "a machine without a write in doubt is read")
		assert.EqualValues(t, 1, st.Value.Sum)
		_, err = s.Recover(ctx, "b", savepoint.RecoverOptions{To: savepoint.AtSeq(0)})
		require.ErrorIs(t, err, savepoint.ErrStopped)
		require.ErrorIs(t, db.Stats().Stopped, faulty.ErrDisk)
		require.NoError(t, db.Close())
		assert.Equal(t, commits, f.Commits(), "the engine gets no other commit")
	})
}

// TestCommit_Failure_NotRepeatedByClose checks that Close returns the error of an old write only if
// the application has not received it.
func TestCommit_Failure_NotRepeatedByClose(t *testing.T) {
	for _, how := range []string{"Append", "Go and Err", "Go"} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			require.NoError(t, s.Go(ctx, "g", tally.Added{N: 1}).Err())
			heal := f.Inject(faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)))
			if how == "Append" {
				_, err := s.Append(ctx, "g", tally.Added{N: 1})
				require.ErrorIs(t, err, savepoint.ErrDiskFull)
			} else if ack := s.Go(ctx, "g", tally.Added{N: 1}); how != "Go" {
				require.ErrorIs(t, ack.Err(), savepoint.ErrDiskFull)
			}
			synctest.Wait()
			heal()
			assert.Equal(t, how != "Append", db.Flush(ctx) != nil, "Flush after %s", how)
			assert.Equal(t, how == "Go", db.Close() != nil, "Close after %s", how)
		})
	}
}
