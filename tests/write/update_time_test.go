package write_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

type tallyStore = savepoint.Store[tally.State]

// ticking returns options whose clock advances at each reading, as a real one does.
func ticking(c *dbtest.Clock) savepoint.Options {
	return savepoint.Options{Now: func() time.Time { c.Turn(time.Microsecond); return c.Now() }}
}

// addIn acquires each machine and appends to it before it acquires the next.
func addIn(s *tallyStore, tx *savepoint.Tx, ids ...string) error {
	for _, id := range ids {
		m, err := s.In(tx, id)
		if err == nil {
			err = m.Append(tally.Added{N: 2})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// trade writes to the machines in one transaction. It returns its time, after checking that each
// record has that time, and that each Apply has seen it.
func trade(t *testing.T, s *tallyStore, ids ...string) time.Time {
	t.Helper()
	require.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error { return addIn(s, tx, ids...) }))
	at := dbtest.Load(t, s, ids[0]).Updated
	for _, id := range ids {
		st := dbtest.Load(t, s, id)
		assert.Equal(t, at, st.Updated, id)
		assert.Equal(t, fmt.Sprintf("//%d/%d", at.UnixMicro(), st.Seq), st.Value.By, id)
	}
	return at
}

// moved appends to a machine, and returns the time of the record.
func moved(t *testing.T, s *tallyStore, id string) time.Time {
	t.Helper()
	return dbtest.Succeeds[savepoint.Head](t)(s.Append(t.Context(), id, tally.Added{N: 2})).Updated
}

func TestDB_Update_OneTime(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
		dbtest.UseWith(t, place, ticking(dbtest.NewClock()), tally.Plain(), func(s *tallyStore) {
			moved(t, s, "a")
			moved(t, s, "b")
			at := trade(t, s, "a", "b")
			for _, id := range []string{"a", "b"} {
				moved(t, s, id)
				state := dbtest.Succeeds[savepoint.State[tally.State]](t)
				assert.EqualValues(t, 1, state(s.At(t.Context(), id, savepoint.AtTime(at.Add(-time.Microsecond)))).Seq)
				assert.EqualValues(t, 2, state(s.At(t.Context(), id, savepoint.AtTime(at))).Seq)
				dbtest.Verified(t, s, id)
			}
		})
	})
}

// TestDB_Update_MachineWithALaterRecord writes to machines while the callback is running.
func TestDB_Update_MachineWithALaterRecord(t *testing.T) {
	s := dbtest.OpenKind(t, savepoint.Memory, ticking(dbtest.NewClock()), tally.Plain())
	var latest time.Time
	play := func(id string) {
		var wg sync.WaitGroup
		wg.Go(func() { latest = moved(t, s, id) })
		wg.Wait()
	}
	update := func(fn func(tx *savepoint.Tx, run int) error) (runs int) {
		require.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			runs++
			require.Less(t, runs, 10)
			return fn(tx, runs)
		}))
		assert.False(t, dbtest.Load(t, s, "a").Updated.Before(latest))
		return runs
	}

	assert.Equal(t, 1, update(func(tx *savepoint.Tx, _ int) error {
		a, err := s.In(tx, "a")
		require.NoError(t, err)
		require.NoError(t, a.With(savepoint.By("seller")))
		play("b")
		dbtest.Must(t)(s.In(tx, "b"))
		return addIn(s, tx, "a", "b")
	}), "all machines are acquired before the first write")

	assert.Equal(t, 2, update(func(tx *savepoint.Tx, run int) error {
		for _, id := range []string{"a", "b", "c", "d"} {
			if run == 1 {
				play(id)
			}
			require.NoError(t, addIn(s, tx, id))
		}
		return nil
	}), "each machine is busy")
	assert.Equal(t, 2, dbtest.Load(t, s, "d").Value.Count)
	assert.Equal(t, dbtest.Load(t, s, "a").Updated, dbtest.Load(t, s, "d").Updated)

	before, runs := dbtest.Load(t, s, "a"), 0
	err := s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
		runs++
		require.NoError(t, addIn(s, tx, "a"))
		play(fmt.Sprint("other", runs))
		return addIn(s, tx, fmt.Sprint("other", runs))
	})
	dbtest.AssertError(t, err, savepoint.ErrBusy, "call In for all machines")
	assert.Equal(t, before.Value, dbtest.Load(t, s, "a").Value)
}

func TestDB_Update_ClockSetBack(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		t.Run(strategy.String(), func(t *testing.T) {
			dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
				clock := dbtest.NewClock()
				run := func(fn func(*tallyStore)) {
					dbtest.UseWith(t, place, ticking(clock), tally.Kind("tally", strategy, savepoint.SnapshotPolicy{}), fn)
				}
				var peak time.Time
				run(func(s *tallyStore) {
					peak = moved(t, s, "b")
					moved(t, s, "alone")
					clock.Turn(-3 * time.Second)
					assert.Equal(t, clock.Now().Add(time.Microsecond), moved(t, s, "alone"), "without a transaction")
				})
				run(func(s *tallyStore) {
					assert.Equal(t, peak, trade(t, s, "a", "b"))
					assert.Equal(t, peak, moved(t, s, "a"))
					clock.Turn(6 * time.Second)
					assert.True(t, moved(t, s, "a").After(peak), "the clock has caught up")
					trade(t, s, "a") // It has no other side.
				})
				clock.Turn(-9 * time.Second)
				run(func(s *tallyStore) {
					assert.Equal(t, peak, moved(t, s, "a"))
					assert.Equal(t, peak, moved(t, s, "b"))
				})
			})
		})
	}
}

// TestDB_Update_WrongDate writes once with a clock that is ahead. Unless that is by at most ten
// seconds, the time passes neither to the machine's next record nor to its partners.
func TestDB_Update_WrongDate(t *testing.T) {
	const hold = 10 * time.Second
	for name, write := range map[string]func(*testing.T, *tallyStore){
		"move":        func(t *testing.T, s *tallyStore) { moved(t, s, "a"); moved(t, s, "b") },
		"transaction": func(t *testing.T, s *tallyStore) { trade(t, s, "a", "b", "alone") },
	} {
		for _, ahead := range []time.Duration{hold, hold + time.Microsecond, 9 * time.Hour, 365 * 24 * time.Hour} {
			t.Run(fmt.Sprint(name, "/", ahead), func(t *testing.T) {
				clock := dbtest.NewClock()
				var log strings.Builder
				o := savepoint.Options{Now: clock.Now, Logger: slog.New(slog.NewTextHandler(&log, nil))}
				want, warnings := clock.Now(), 1
				if ahead <= hold {
					want, warnings = want.Add(ahead), 0
				}
				dbtest.WithKind(t, savepoint.Memory, o, tally.Plain(), func(s *tallyStore) {
					clock.Turn(ahead)
					write(t, s)
					clock.Turn(-ahead)
					assert.Equal(t, want, trade(t, s, "a", "c"), "acquired before the first write")
					assert.Equal(t, want, trade(t, s, "d", "b"), "acquired after the first write")
					assert.Equal(t, want, trade(t, s, "c", "e"), "the partner of a partner")
					assert.Equal(t, want, moved(t, s, "e"))
					if name == "transaction" {
						assert.Equal(t, want, moved(t, s, "alone"))
					}
					clock.Turn(hold + time.Microsecond)
					assert.Equal(t, clock.Now(), trade(t, s, "a", "b", "e"))
				})
				assert.Equal(t, warnings, strings.Count(log.String(), "AtTime may find only one side of a transaction"), log.String())
			})
		}
	}
}

// BenchmarkDB_Update_Large reports the time for each machine of one transaction.
func BenchmarkDB_Update_Large(b *testing.B) {
	for _, n := range []int{200, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s, err := savepoint.Register(dbtest.Open(b, savepoint.Memory, nil), tally.Plain())
			require.NoError(b, err)
			ids := make([]string, n)
			for i := range ids {
				ids[i] = fmt.Sprint(i)
			}
			for b.Loop() {
				require.NoError(b, s.DB().Update(b.Context(), func(tx *savepoint.Tx) error { return addIn(s, tx, ids...) }))
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/machine")
		})
	}
}
