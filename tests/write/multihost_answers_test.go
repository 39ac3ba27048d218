//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
	"github.com/liap-tui/savepoint/view"
)

var errNoResponse = fmt.Errorf("%w: %w", engine.ErrNothingStored, engine.ErrUnavailable)

func errOf[T any](_ T, err error) error { return err }

func addInTx(ctx context.Context, s tallies, opts ...savepoint.WriteOption) error {
	return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
		m, err := s.In(tx, "g")
		if err != nil {
			return err
		}
		return m.Append(tally.Added{N: 1})
	}, opts...)
}

func listError(ctx context.Context, s tallies) error {
	for _, err := range s.List(ctx, savepoint.ListOptions{Phase: "any"}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// TestAnswers_WriteInFlight has another server make a move legal while this one awaits the
// response to an earlier write.
func TestAnswers_WriteInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		call func(context.Context, tallies) error
		want error
	}{
		"Append": {func(ctx context.Context, s tallies) error { return errOf(s.Append(ctx, "g", tally.Added{N: 1})) }, nil},
		"IfSeq": {func(ctx context.Context, s tallies) error {
			return errOf(s.Append(ctx, "g", tally.Added{N: 2}, savepoint.IfSeq(3)))
		}, nil},
		"transaction": {func(ctx context.Context, s tallies) error { return addInTx(ctx, s) }, nil},
		"Go":          {func(ctx context.Context, s tallies) error { return s.Go(ctx, "g", tally.Added{N: 1}).Err() }, savepoint.ErrConflict},
		"empty GoUpdate": {func(ctx context.Context, s tallies) error {
			return s.GoUpdate(ctx, "g", func(tallyMachine) error { return nil }).Err()
		}, savepoint.ErrConflict},
		"still refused": {func(ctx context.Context, s tallies) error {
			return errOf(s.Append(ctx, "g", tally.Added{N: tally.FailsInApply}))
		}, savepoint.ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				a, b, h, _ := two(t)
				h.Inject(faulty.NextCommit(func(c faulty.Commit) error {
					defer time.Sleep(time.Second)
					return c.Run()
				}))
				first := a.Go(ctx, "g", &tally.Turned{To: "even"})
				synctest.Wait()
				require.NoError(t, errOf(b.Append(ctx, "g", &tally.Turned{To: "any"})))
				assert.ErrorIs(t, c.call(ctx, a), c.want)
				require.NoError(t, first.Err())
			})
		})
	}
}

// TestAnswers_Absence creates a machine that a running transaction has found absent.
func TestAnswers_Absence(t *testing.T) {
	for _, result := range []error{nil, errors.New("no opponent")} {
		a, b, _, db := two(t)
		require.NoError(t, db.Update(t.Context(), func(tx *savepoint.Tx) error {
			if m, err := a.In(tx, "theirs"); err != nil || m.Head().Seq > 0 {
				return err
			}
			var wg sync.WaitGroup
			wg.Go(func() { assert.NoError(t, errOf(b.Append(t.Context(), "theirs", tally.Added{N: 7}))) })
			wg.Wait()
			m, err := a.In(tx, "mine")
			if err != nil {
				return err
			}
			return errors.Join(m.Append(tally.Added{N: 1}), result)
		}))
		assert.ErrorIs(t, errOf(a.Load(t.Context(), "mine")), savepoint.ErrNotFound)
		assert.EqualValues(t, 7, sum(t, a, "theirs"))
	}
}

// TestAnswers_Repeat checks that another server's write is reported as durable only after a commit.
func TestAnswers_Repeat(t *testing.T) {
	ctx := t.Context()
	for name, call := range map[string]func(tallies) error{
		"Append":      func(s tallies) error { return errOf(s.Append(ctx, "g", tally.Added{N: 1}, savepoint.Key("k"))) },
		"transaction": func(s tallies) error { return addInTx(ctx, s, savepoint.Key("k")) },
	} {
		t.Run(name, func(t *testing.T) {
			a, b, h, _ := two(t)
			require.NoError(t, call(b))
			heal := h.Inject(faulty.FailCommits(errNoResponse))
			require.ErrorIs(t, call(a), savepoint.ErrUnavailable)
			heal()
			before := h.Commits()
			require.NoError(t, call(a))
			require.NoError(t, call(a))
			assert.Equal(t, before+1, h.Commits())
			assert.EqualValues(t, 1, sum(t, b, "g"))
		})
	}
	t.Run("keep", func(t *testing.T) {
		a, b, h, _ := two(t)
		theirs, err := keep.Register(b.DB(), keep.Kind[keptRoom]{Name: "room"})
		require.NoError(t, err)
		mine, err := keep.Register(a.DB(), keep.Kind[keptRoom]{Name: "room"})
		require.NoError(t, err)
		require.NoError(t, errOf(theirs.Save(ctx, "r", &keptRoom{1})))
		room, err := mine.Load(ctx, "r")
		require.NoError(t, err)
		heal := h.Inject(faulty.FailCommits(errNoResponse))
		require.ErrorIs(t, errOf(mine.Save(ctx, "r", room.Value)), savepoint.ErrUnavailable)
		heal()
		require.NoError(t, errOf(mine.Save(ctx, "r", room.Value)))
	})
}

// TestAnswers_OwnerRefusesOnAQueuedWrite makes a move illegal with a write that is still in flight.
func TestAnswers_OwnerRefusesOnAQueuedWrite(t *testing.T) {
	for _, call := range []func(context.Context, tallies) error{
		func(ctx context.Context, s tallies) error { return errOf(s.Append(ctx, "g", tally.Added{N: 1})) },
		func(ctx context.Context, s tallies) error { return addInTx(ctx, s) },
	} {
		for _, want := range []error{savepoint.ErrRefused, savepoint.ErrAborted} {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s, e, _ := openImpatient(t)
				e.Inject(faulty.NextCommit(func(c faulty.Commit) error {
					if time.Sleep(engineTimeout / 10); want == savepoint.ErrAborted {
						return errNoResponse
					}
					return c.Run()
				}))
				first := s.Go(ctx, "g", &tally.Turned{To: "even"})
				assert.ErrorIs(t, call(ctx, s), want)
				assert.Equal(t, want == savepoint.ErrRefused, first.Err() == nil)
				_ = s.DB().Flush(ctx) // It reports the failure of Go again.
			})
		}
	}
}

func TestAnswers_FormerOwner(t *testing.T) {
	ctx, mine := t.Context(), memory.New().Own()
	db, s := tally.OpenOn(t, mine, savepoint.Options{})
	rooms, err := keep.Register(db, keep.Kind[keptRoom]{Name: "room"})
	require.NoError(t, err)
	require.NoError(t, addInTx(ctx, s, savepoint.Key("k")))
	require.NoError(t, listError(ctx, s))
	assert.ErrorIs(t, errOf(s.Update(ctx, "other", func(m tallyMachine) error {
		mine.TakeOver()
		return m.Append(tally.Added{N: 1})
	})), savepoint.ErrStopped)
	assert.ErrorIs(t, listError(ctx, s), savepoint.ErrStopped)
	assert.ErrorIs(t, addInTx(ctx, s, savepoint.Key("k")), savepoint.ErrStopped)
	assert.ErrorIs(t, errOf(s.Append(ctx, "g", tally.Added{N: tally.FailsInApply})), savepoint.ErrStopped)
	for _, failed := range rooms.Active(ctx) {
		err = failed
	}
	assert.ErrorIs(t, err, savepoint.ErrStopped)
}

func openImpatient(t *testing.T) (tallies, *faulty.Memory, *memory.Owned) {
	mine := memory.New().Own()
	e := impatient{owned{faulty.WrapMemory(mine.Engine), mine}}
	_, s := tally.OpenOn(t, e, savepoint.Options{NoVerify: true})
	tally.Add(t, s, "g", 1)
	return s, e.Memory, mine
}

// allTimeOut starts the calls one after another, and checks that each fails within the timeout, by
// the bubble's clock.
func allTimeOut(t *testing.T, calls ...func() error) {
	var wg sync.WaitGroup
	for i, call := range calls {
		time.Sleep(time.Millisecond)
		wg.Go(func() {
			start := time.Now()
			assert.ErrorIs(t, call(), savepoint.ErrUnavailable, "call %d", i)
			assert.LessOrEqual(t, time.Since(start), engineTimeout+10*time.Millisecond, "call %d", i)
		})
	}
	wg.Wait()
}

func TestTimeout_Lease(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, _, mine := openImpatient(t)
		mine.SetUnsure(true)
		time.AfterFunc(4*engineTimeout, func() { mine.SetUnsure(false) })
		allTimeOut(t,
			func() error { return errOf(s.Load(ctx, "g")) },
			func() error { return errOf(s.Append(ctx, "g", tally.Added{N: 1})) },
			func() error { return addInTx(ctx, s) },
			func() error { return listError(ctx, s) })
		for _, err := range view.New(s, func(s *tally.State, _ string) int64 { return s.Sum }).Watch(ctx, "g", "") {
			assert.NoError(t, err, "a stream outlasts the outage")
			break
		}
		require.NoError(t, addInTx(ctx, s))
	})
}

func TestTimeout_BehindARead(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, e, _ := openImpatient(t)
		heal := e.Inject(faulty.Fault{Load: func(faulty.Load) (engine.Head, error) {
			time.Sleep(engineTimeout)
			return engine.Head{}, engine.ErrUnavailable
		}})
		add := func() error { return errOf(s.Append(ctx, "cold", tally.Added{N: 1})) }
		allTimeOut(t, add, add, add)
		heal()
		require.NoError(t, add())
	})
}

// TestTimeout_BehindACommit queues calls behind a commit that times out, and behind one that waits
// until its outcome is known.
func TestTimeout_BehindACommit(t *testing.T) {
	for _, want := range []error{savepoint.ErrUnavailable, nil} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s, e, _ := openImpatient(t)
			heal := e.Inject(faulty.Fault{Commit: func(c faulty.Commit) error {
				if time.Sleep(engineTimeout); want != nil {
					return errNoResponse
				}
				time.Sleep(engineTimeout)
				return c.Run()
			}})
			sent := s.Go(ctx, "g", tally.Added{N: 0})
			allTimeOut(t,
				func() error { return errOf(s.Load(ctx, "g")) },
				func() error { return addInTx(ctx, s) },
				func() error { return errOf(s.Append(ctx, "new", tally.Added{N: 1})) })
			heal()
			assert.ErrorIs(t, sent.Err(), want)
			synctest.Wait()
			assert.ErrorIs(t, errOf(s.Load(ctx, "new")), savepoint.ErrNotFound)
			require.NoError(t, addInTx(ctx, s))
			assert.EqualValues(t, 1, sum(t, s, "g"))
		})
	}
}

func TestTimeout_RevertWaitsOnce(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, e, _ := openImpatient(t)
		e.Inject(faulty.NextCommit(func(c faulty.Commit) error { time.Sleep(3 * engineTimeout); return c.Run() }))
		first := s.Go(ctx, "g", tally.Added{N: 2})
		allTimeOut(t, func() error {
			return errOf(s.Update(ctx, "g", func(m tallyMachine) error { return m.RevertTo(savepoint.BeforeLast()) }))
		})
		require.NoError(t, first.Err())
	})
}

func TestAnswers_RefusalDoesNotBlockGo(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, e, _ := openImpatient(t)
		e.Inject(faulty.NextCommit(func(c faulty.Commit) error { time.Sleep(time.Second); return c.Run() }))
		s.Go(ctx, "g", &tally.Turned{To: "even"})
		var wg sync.WaitGroup
		wg.Go(func() { assert.ErrorIs(t, errOf(s.Append(ctx, "g", tally.Added{N: 1})), savepoint.ErrRefused) })
		synctest.Wait()
		start := time.Now()
		next := s.Go(ctx, "g", tally.Added{N: 2}, savepoint.NoWait())
		assert.Zero(t, time.Since(start))
		assert.NoError(t, next.Err())
		wg.Wait()
	})
}

func TestAnswers_RefusalOnUnsavedWrite(t *testing.T) {
	ctx := t.Context()
	db, _ := tally.OpenOn(t, memory.New().Own(), savepoint.Options{})
	k := tally.SnapshotOnly(time.Hour)
	k.Name = "lazy"
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	tally.Add(t, s, "g", 1)
	first := s.Go(ctx, "g", tally.Added{N: 2})
	require.ErrorIs(t, errOf(s.Append(ctx, "g", tally.Added{N: 2}, savepoint.IfSeq(1))), savepoint.ErrConflict)
	select {
	case <-first.Done():
	default:
		t.Error("the conflict rests on a write that is not stored")
	}
}
