package write_test

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// crashed is a store whose last owner did not close it.
type crashed struct{ *memory.Owned }

// OpenReport implements engine.Engine.
func (crashed) OpenReport() engine.OpenReport { return engine.OpenReport{} }

// TestOwner_TakenOver has another process take over the store. The first process stops immediately,
// drops what it has in memory, and stores nothing afterwards. The second does not read all
// machines, because the store has not crashed.
func TestOwner_TakenOver(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		mine := memory.New().Own()
		db, s := tally.OpenOn(t, mine, savepoint.Options{})
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		fed := make(chan error, 1)
		go func() {
			for _, err := range db.Feed(ctx, 1) {
				fed <- err
			}
		}()

		other, so := tally.OpenOn(t, crashed{mine.TakeOver()}, savepoint.Options{})
		synctest.Wait()
		require.Zero(t, other.Stats().Checked)
		require.ErrorIs(t, <-fed, savepoint.ErrStopped, "who waits for records is told")
		for name, use := range map[string]func() error{
			"Load": func() error { _, err := s.Load(ctx, "g"); return err },
			"View": func() error {
				return s.View(ctx, "g", func(*savepoint.State[tally.State]) error { return errors.New("served") })
			},
			"Append": func() error { _, err := s.Append(ctx, "g", tally.Added{N: 100}); return err },
			"Go":     func() error { return s.Go(ctx, "new", tally.Added{N: 100}).Err() },
		} {
			err := use()
			require.ErrorIs(t, err, savepoint.ErrStopped, name)
			require.ErrorIs(t, err, engine.ErrLost, name)
			require.NotErrorIs(t, err, savepoint.ErrInDoubt, name)
		}
		_, err = so.Append(ctx, "g", tally.Added{N: 2})
		require.NoError(t, err)
		require.NoError(t, db.Close())
		st, err := so.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 3, st.Value.Sum)
		require.NoError(t, other.Close())
	})
}

// TestOwner_TakenOverWhileWriting takes over the store while a commit is in flight. The commit is
// either stored or rejected, and the caller learns which.
func TestOwner_TakenOverWhileWriting(t *testing.T) {
	for round := range 50 {
		mine := memory.New().Own()
		db, s := tally.OpenOn(t, mine, savepoint.Options{})
		acked := make(chan int)
		for g := range 4 {
			go func() {
				for n := 0; ; n++ {
					if _, err := s.Append(t.Context(), fmt.Sprint(g), tally.Added{N: 1}); err != nil {
						assert.ErrorIs(t, err, engine.ErrLost)
						assert.NotErrorIs(t, err, savepoint.ErrInDoubt)
						acked <- n
						return
					}
				}
			}()
		}
		time.Sleep(time.Duration(round) * 20 * time.Microsecond)
		other, so := tally.OpenOn(t, mine.TakeOver(), savepoint.Options{})
		sum, stored := 0, 0
		for g := range 4 {
			sum += <-acked
			if st, err := so.Load(t.Context(), fmt.Sprint(g)); !errors.Is(err, savepoint.ErrNotFound) {
				require.NoError(t, err)
				stored += int(st.Value.Sum)
			}
		}
		require.Equal(t, sum, stored)
		if err := db.Close(); err != nil { // it had something to store, and could not
			require.ErrorIs(t, err, engine.ErrLost)
		}
		require.NoError(t, other.Close())
	}
}

// TestOwner_Unsure checks that while ownership of the store is uncertain, calls wait instead of
// being served from memory.
func TestOwner_Unsure(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		mine := memory.New().Own()
		db, s := tally.OpenOn(t, mine, savepoint.Options{})
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		mine.SetUnsure(true)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = s.Load(short, "g")
		require.ErrorIs(t, err, savepoint.ErrUnavailable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.AfterFunc(time.Minute, func() { mine.SetUnsure(false) })
		start := time.Now()
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 1, st.Value.Sum)
		assert.GreaterOrEqual(t, time.Since(start), time.Minute)
		require.NoError(t, db.Close())
	})
}

// TestShared_OneMoreRead checks that a cached machine costs one extra Load of its head with Shared,
// and none without it.
func TestShared_OneMoreRead(t *testing.T) {
	for _, shared := range []bool{false, true} {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{Shared: shared}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		_, err := s.Append(t.Context(), "g", tally.Added{N: 1})
		require.NoError(t, err)
		loads := 0
		f.Inject(faulty.AfterLoad(func(string, engine.LoadRange) { loads++ }))
		for range 10 {
			_, err := s.Load(t.Context(), "g")
			require.NoError(t, err)
		}
		if shared {
			assert.Equal(t, 10, loads)
		} else {
			assert.Zero(t, loads)
		}
		require.NoError(t, db.Close())
	}
}

// TestDoubt_EndsWithTheNextLoad checks that a single step that the engine leaves in doubt does not
// stop writing. The next use of the machine shows what was stored, and so does Outcome.
func TestDoubt_EndsWithTheNextLoad(t *testing.T) {
	for _, isStored := range []bool{false, true} {
		t.Run(fmt.Sprint("stored ", isStored), func(t *testing.T) {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			_, err := s.Append(t.Context(), "g", tally.Added{N: 1})
			require.NoError(t, err)
			heal := f.Inject(faulty.RejectSteps(func(_, _ int, step engine.Step) error {
				if isStored {
					out := make([]engine.Result, 1)
					assert.NoError(t, errors.Join(f.Inner.Commit(t.Context(), []engine.Step{step}, out), out[0].Err))
				}
				return fmt.Errorf("%w: no answer", engine.ErrInDoubt)
			}))
			_, err = s.Append(t.Context(), "g", tally.Added{N: 10})
			var doubt *savepoint.InDoubtError
			require.ErrorAs(t, err, &doubt)
			require.NotContains(t, err.Error(), "reopen the database")
			heal()
			stored, err := db.Outcome(t.Context(), doubt.Token)
			require.NoError(t, err)
			assert.Equal(t, isStored, stored)
			want := 1
			if isStored {
				want = 11
			}
			st, err := s.Load(t.Context(), "g")
			require.NoError(t, err)
			assert.EqualValues(t, want, st.Value.Sum)
			_, err = s.Append(t.Context(), "g", tally.Added{N: 100})
			require.NoError(t, err)
			_, err = s.Append(t.Context(), "other", tally.Added{N: 1})
			require.NoError(t, err)
			rep, err := s.Verify(t.Context(), "g")
			require.NoError(t, err)
			assert.Empty(t, rep.Divergences)
			require.NoError(t, db.Close())
		})
	}
}

// TestShutdown_EndsACommitThatHangs checks that an engine that is waiting for its store is canceled
// when Shutdown stops waiting.
func TestShutdown_EndsACommitThatHangs(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		e := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			<-c.Ctx.Done() // the store never answers
			return fmt.Errorf("%w: %w", engine.ErrInDoubt, c.Ctx.Err())
		}})
		db, s := tally.OpenOn(t, e, savepoint.Options{})
		ack := s.Go(ctx, "g", tally.Added{N: 1})
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(t, db.Shutdown(short), context.DeadlineExceeded)
		require.ErrorIs(t, ack.Err(), savepoint.ErrInDoubt)
	})
}

// TestEngine_Lies checks that what an engine reports about a machine is checked against the
// machine's records, and that an impossible result stops writing. Both errors describe what is
// wrong.
func TestEngine_Lies(t *testing.T) {
	for name, c := range map[string]struct {
		head        func(*engine.Head)
		is          error
		assertError string
	}{
		"another token":   {func(h *engine.Head) { h.Token[15]++ }, savepoint.ErrCorrupt, "its token"},
		"a seq too large": {func(h *engine.Head) { h.Seq++ }, savepoint.ErrCorrupt, "records 4 to 4 are missing"},
		"a seq too small": {func(h *engine.Head) { h.Seq-- }, engine.ErrContract, "beyond the head at seq 2"},
	} {
		t.Run(name, func(t *testing.T) {
			l := faulty.New()
			db, s := tally.OpenOn(t, l, savepoint.Options{Cache: savepoint.CacheOptions{Off: true}, NoVerify: true})
			for range 3 {
				_, err := s.Append(t.Context(), "g", tally.Added{N: 1})
				require.NoError(t, err)
			}
			heal := l.Inject(faulty.Fault{Load: func(load faulty.Load) (engine.Head, error) {
				h, err := load.Run()
				if h.Number > 0 {
					c.head(&h)
				}
				return h, err
			}})
			_, err := s.Load(t.Context(), "g")
			require.ErrorIs(t, err, c.is)
			require.ErrorContains(t, err, c.assertError)
			heal()
			require.NoError(t, db.Close())
		})
	}
	l := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
		err := c.Run()
		c.Out[0].Pos = nil
		return err
	}})
	db, s := tally.OpenOn(t, l, savepoint.Options{})
	_, err := s.Append(t.Context(), "g", tally.Added{N: 1})
	require.ErrorIs(t, err, savepoint.ErrInDoubt)
	require.ErrorIs(t, err, engine.ErrContract)
	_, err = s.Append(t.Context(), "other", tally.Added{N: 1})
	require.ErrorIs(t, err, savepoint.ErrStopped)
	require.NoError(t, db.Close())
}
