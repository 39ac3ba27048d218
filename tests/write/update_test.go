package write_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_Update_AllOrNothing lets a callback append several events: all are stored, or none when
// one fails or the callback panics.
func TestStore_Update_AllOrNothing(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g-1", 0)
		h, err := s.Update(ctx, "g-1", func(m *savepoint.Machine[table.State]) error {
			for _, p := range table.Plays[:4] {
				assert.Equal(t, p.Seat, m.State().Turn)
				if err := m.Append(p); err != nil {
					return err
				}
			}
			return nil
		})
		require.NoError(t, err)
		assert.EqualValues(t, 5, h.Seq)
		before := dbtest.Load(t, s, "g-1")
		_, err = s.Update(ctx, "g-1", func(m *savepoint.Machine[table.State]) error {
			require.NoError(t, m.Append(table.Plays[4], table.Plays[5]))
			_ = m.Append(table.Played{Seat: 0, Card: "no such card"}) // the callback does not return the error
			return nil
		})
		require.ErrorContains(t, err, "no such card")
		assert.Equal(t, before, dbtest.Load(t, s, "g-1"))
		_, err = s.Update(ctx, "g-1", func(m *savepoint.Machine[table.State]) error {
			require.NoError(t, m.Append(table.Plays[4]))
			panic("in the callback")
		})
		require.ErrorContains(t, err, "in the callback")
		assert.Equal(t, before, dbtest.Load(t, s, "g-1"))
		h, err = s.Update(ctx, "g-1", func(*savepoint.Machine[table.State]) error { return nil })
		require.NoError(t, err)
		assert.Equal(t, before.Head, h, "nothing was appended, so nothing was written")
	})
}

// TestDB_Update_SeveralMachines writes to machines of two kinds at once: all of it is stored, or
// nothing.
func TestDB_Update_SeveralMachines(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		docs, err := savepoint.Register(db, document.Kind("wallet"))
		require.NoError(t, err)
		table.Begin(t, s, "g-1", 0)
		err = db.Update(ctx, func(tx *savepoint.Tx) error {
			g, err := s.In(tx, "g-1")
			if err != nil {
				return err
			}
			w, err := docs.In(tx, "ann")
			if err != nil {
				return err
			}
			if err := g.Append(table.Plays[0]); err != nil {
				return err
			}
			return w.Append(document.Update{Set: map[string]any{"coins": 5}})
		}, savepoint.By("cashier"))
		require.NoError(t, err)
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g-1").Seq)
		w, err := docs.Load(ctx, "ann")
		require.NoError(t, err)
		assert.Equal(t, savepoint.Doc{"coins": int64(5)}, w.Value)

		err = db.Update(ctx, func(tx *savepoint.Tx) error {
			w, err := docs.In(tx, "ann")
			require.NoError(t, err)
			require.NoError(t, w.Append(document.Update{Set: map[string]any{"coins": 6}}))
			g, err := s.In(tx, "g-1")
			require.NoError(t, err)
			_ = g.Append(table.Played{Seat: 0, Card: "8H"}) // not seat 0's turn
			return nil
		})
		require.ErrorIs(t, err, table.ErrNotYourTurn)
		w, err = docs.Load(ctx, "ann")
		require.NoError(t, err)
		assert.Equal(t, int64(5), w.Value["coins"])
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g-1").Seq)
	})
}

// TestStore_Update_CallbackEndsItsGoroutine exits the goroutine inside a callback, as a failing
// test does. No lock or queue slot stays held, and none of the callback's writes are kept.
func TestStore_Update_CallbackEndsItsGoroutine(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 1}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		for _, call := range []func(){
			func() {
				_, _ = s.Update(ctx, "g", func(m *savepoint.Machine[tally.State]) error {
					_ = m.Append(tally.Added{N: 5})
					runtime.Goexit()
					return nil
				})
			},
			func() {
				_ = db.Update(ctx, func(tx *savepoint.Tx) error {
					m, _ := s.In(tx, "g")
					_ = m.Append(tally.Added{N: 5})
					runtime.Goexit()
					return nil
				})
			},
			func() {
				_ = s.View(ctx, "g", func(*savepoint.State[tally.State]) error {
					runtime.Goexit()
					return nil
				})
			},
		} {
			var wg sync.WaitGroup
			wg.Add(1)
			go func() {
				defer wg.Done()
				call()
			}()
			wg.Wait()
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			assert.EqualValues(t, 1, st.Value.Sum)
			h, err := s.Update(ctx, "g", func(*savepoint.Machine[tally.State]) error { return nil })
			require.NoError(t, err)
			assert.EqualValues(t, 1, h.Seq)
		}
		require.NoError(t, db.Close())
	})
}

// TestDB_Update_DependsOnWhatItRead reads one machine and writes another. If the write that it read
// fails, the Update is aborted.
func TestDB_Update_DependsOnWhatItRead(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", strategy, savepoint.SnapshotPolicy{Events: -1, Every: -1, OnClose: savepoint.Off}))
			defer db.Close()
			for _, id := range []string{"a", "b"} {
				_, err := s.Append(ctx, id, tally.Added{N: 1})
				require.NoError(t, err)
			}
			read := func(tx *savepoint.Tx, id string) int64 {
				m, err := s.In(tx, id)
				require.NoError(t, err)
				return m.State().Sum
			}
			gate := make(chan struct{})
			f.Inject(faulty.Gate(gate), faulty.RejectSteps(func(n, i int, st engine.Step) error {
				if n >= 2 && i == 0 && n < 4 {
					return faulty.ErrDisk
				}
				return nil
			}))
			a := s.GoUpdate(ctx, "a", func(m *savepoint.Machine[tally.State]) error { return m.Append(tally.Added{N: 10}) })
			errs := make(chan error, 2)
			go func() {
				errs <- db.Update(ctx, func(tx *savepoint.Tx) error {
					n := read(tx, "a")
					m, err := s.In(tx, "b")
					require.NoError(t, err)
					return m.Append(tally.Added{N: n})
				})
			}()
			synctest.Wait()
			go func() {
				errs <- db.Update(ctx, func(tx *savepoint.Tx) error { read(tx, "a"); return nil })
			}()
			synctest.Wait()
			close(gate)
			require.Error(t, a.Err())
			require.Error(t, <-errs)
			require.Error(t, <-errs)
			st, err := s.Load(ctx, "b")
			require.NoError(t, err)
			assert.EqualValues(t, 1, st.Value.Sum, "nothing is stored that depends on a write that was not")
		})
	}
}

// TestDB_Update_SameMachineTwice checks that IfSeq is also compared when a Tx accesses a machine
// for the second time.
func TestDB_Update_SameMachineTwice(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		err := db.Update(ctx, func(tx *savepoint.Tx) error {
			if _, err := s.In(tx, "a"); err != nil {
				return err
			}
			m, err := s.In(tx, "a", savepoint.IfSeq(7))
			if err != nil {
				return err
			}
			return m.Append(tally.Added{N: 1})
		})
		require.ErrorIs(t, err, savepoint.ErrConflict)
	})
}

// TestStore_Update_WithoutEvents_ReturnsItsOwnHead runs an empty Update after an Update of several
// machines. It waits for the earlier one, and returns the head of its own machine.
func TestStore_Update_WithoutEvents_ReturnsItsOwnHead(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		gate := make(chan struct{})
		f.Inject(faulty.Gate(gate))
		across := make(chan error, 1)
		go func() {
			across <- db.Update(ctx, func(tx *savepoint.Tx) error {
				m, err := s.In(tx, "a")
				if err != nil {
					return err
				}
				return m.Append(tally.Added{N: 1})
			})
		}()
		synctest.Wait()
		a := s.GoUpdate(ctx, "a", func(*savepoint.Machine[tally.State]) error { return nil })
		close(gate)
		h, err := a.Wait(ctx)
		require.NoError(t, err)
		assert.EqualValues(t, 1, h.Seq)
		assert.Equal(t, "a", h.ID)
		require.NoError(t, <-across)
	})
}

// TestStore_Update_DeletedMachine_StartsFromNew updates a deleted machine: the callback sees the
// state of New.
func TestStore_Update_DeletedMachine_StartsFromNew(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		_, err := s.Append(ctx, "g", tally.Added{N: 5})
		require.NoError(t, err)
		_, err = s.Delete(ctx, "g")
		require.NoError(t, err)
		_, err = s.Update(ctx, "g", func(m *savepoint.Machine[tally.State]) error {
			assert.Zero(t, m.State().Sum, "a write to a deleted machine starts from New")
			return nil
		})
		require.NoError(t, err)
		_, err = s.Update(ctx, "g", func(m *savepoint.Machine[tally.State]) error {
			assert.Zero(t, m.State().Sum)
			if err := m.Append(tally.Added{N: 7}); err != nil {
				return err
			}
			assert.EqualValues(t, 7, m.State().Sum)
			return nil
		}, savepoint.IfSeq(0))
		require.NoError(t, err)
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 7, st.Value.Sum)
	})
}

// TestStore_Update_RunsAgainOnlyForAnotherProcess has another process write first. The callback is
// rerun on the fresh state, at most 16 times. No other error causes a rerun.
func TestStore_Update_RunsAgainOnlyForAnotherProcess(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		f := faulty.New(faulty.KeepOpen())
		db, s := tally.OpenFaulty(t, f, savepoint.Options{Shared: true}, k)
		other, so := tally.OpenFaulty(t, faulty.Wrap(f.Inner, faulty.KeepOpen()), savepoint.Options{Shared: true}, k)
		defer func() { require.NoError(t, errors.Join(db.Close(), other.Close())) }()
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		runs, first := 0, 0
		heal := f.Inject(faulty.RejectSteps(func(int, int, engine.Step) error {
			if first > 0 {
				first--
				_, err := so.Append(ctx, "g", tally.Added{N: 100}) // the other process writes first
				return err
			}
			return nil
		}))
		update := func() (savepoint.Head, error) {
			runs = 0
			return s.Update(ctx, "g", func(m *savepoint.Machine[tally.State]) error {
				runs++
				return m.Append(tally.Added{N: m.State().Sum})
			})
		}
		first = 2
		h, err := update()
		require.NoError(t, err)
		assert.Equal(t, 3, runs)
		assert.EqualValues(t, 4, h.Seq)
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 402, st.Value.Sum, "the last run saw the fresh state")
		first = 16
		_, err = update()
		require.ErrorIs(t, err, savepoint.ErrConflict)
		assert.Equal(t, 16, runs)
		heal()
		heal = f.Inject(faulty.RejectAllSteps(faulty.ErrDisk))
		_, err = update()
		require.ErrorIs(t, err, faulty.ErrDisk)
		assert.Equal(t, 1, runs)
		heal()
		_, err = update()
		require.NoError(t, err)
		assert.Equal(t, 1, runs)
		rep, err := s.Verify(ctx, "g")
		require.NoError(t, err)
		assert.Empty(t, rep.Divergences)
	})
}

// TestMachine_With_NamesTheActorOfEachEvent changes the actor and tags between the events of one
// Update. A key applies to the entire Update.
func TestMachine_With_NamesTheActorOfEachEvent(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		h, err := s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
			require.NoError(t, m.Append(&table.Noted{Text: "first"}))
			require.NoError(t, m.With(savepoint.By("system/clock"), savepoint.Tag("tick")))
			require.NoError(t, m.Append(&table.Noted{Text: "second"}))
			return errors.Join(m.With(savepoint.By("bob")), m.Append(&table.Noted{Text: "third"}))
		}, savepoint.By("ann"), savepoint.Tag("all"), savepoint.Key("k"))
		require.NoError(t, err)
		assert.EqualValues(t, 3, h.Seq)
		var got []string
		for rec, err := range s.Events(ctx, "g", savepoint.EventRange{}) {
			require.NoError(t, err)
			got = append(got, fmt.Sprint(rec.Actor, " ", rec.Origin, " ", rec.Tags, " ", rec.Key))
		}
		assert.Equal(t, []string{"ann user [all] k", "system/clock system [tick] k", "bob user [] k"}, got)
		assert.Equal(t, "third by bob", dbtest.Load(t, s, "g").Value.Note)
		for name, condition := range map[string]savepoint.WriteOption{"Key": savepoint.Key("another"), "IfSeq": savepoint.IfSeq(3), "NoWait": savepoint.NoWait(), "MustExist": savepoint.MustExist()} {
			_, err = s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
				_ = m.With(condition)
				return nil
			})
			require.ErrorIs(t, err, savepoint.ErrUnsupported, name)
		}
	})
}

// TestDB_Update_BesideAppends runs Updates of several machines concurrently with appends. Each must
// get its own result even when the memory of its step is reused, which the race detector checks.
func TestDB_Update_BesideAppends(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s, err := savepoint.Register(db, ledger.Kind(-1))
	require.NoError(t, err)
	const n = 300
	var all sync.WaitGroup
	for w := range 4 {
		all.Go(func() {
			for i := range n {
				_, err := s.Append(t.Context(), fmt.Sprint("alone", w), ledger.Entry(i))
				assert.NoError(t, err)
			}
		})
		all.Go(func() {
			for i := range n {
				assert.NoError(t, db.Update(t.Context(), func(tx *savepoint.Tx) error {
					for _, id := range []string{"a", "b"} {
						m, err := s.In(tx, id)
						if err != nil {
							return err
						}
						if err := m.Append(ledger.Entry(i)); err != nil {
							return err
						}
					}
					return nil
				}))
			}
		})
	}
	all.Wait()
	for id, want := range map[string]uint64{"a": 4 * n, "b": 4 * n, "alone0": n, "alone3": n} {
		st, err := s.Load(t.Context(), id)
		require.NoError(t, err)
		assert.Equal(t, want, st.Seq)
	}
}

// inEach returns a callback of db.Update that appends an event to each of some machines.
func inEach(s *savepoint.Store[tally.State], events map[string]int64, ids ...string) func(*savepoint.Tx) error {
	return func(tx *savepoint.Tx) error {
		for _, id := range ids {
			m, err := s.In(tx, id)
			if err != nil {
				return err
			}
			if err := m.Append(tally.Added{N: events[id]}); err != nil {
				return err
			}
		}
		return nil
	}
}

// TestDB_Update_BesideAHungCallback makes each type of callback hang while it holds one machine.
// DB.Updates then wait for that machine, some of them while holding others. Calls for all other
// machines proceed, within a second if a waiting Update holds the machine. Once the callback
// returns, all calls finish.
func TestDB_Update_BesideAHungCallback(t *testing.T) {
	for name, hang := range map[string]func(ctx context.Context, s *savepoint.Store[tally.State], do func()) error{
		"View": func(ctx context.Context, s *savepoint.Store[tally.State], do func()) error {
			return s.View(ctx, "hung", func(*savepoint.State[tally.State]) error { do(); return nil })
		},
		"Update": func(ctx context.Context, s *savepoint.Store[tally.State], do func()) error {
			_, err := s.Update(ctx, "hung", func(*savepoint.Machine[tally.State]) error { do(); return nil })
			return err
		},
		"DB.Update": func(ctx context.Context, s *savepoint.Store[tally.State], do func()) error {
			return s.DB().Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, "hung"); do(); return err })
		},
		"DB.Update without a machine": func(ctx context.Context, s *savepoint.Store[tally.State], do func()) error {
			return s.DB().Update(ctx, func(*savepoint.Tx) error { do(); return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 2}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
				for _, id := range []string{"hung", "x", "y", "z"} {
					tally.Add(t, s, id, 1)
				}
				end, started := make(chan struct{}), make(chan struct{})
				var all sync.WaitGroup
				all.Go(func() {
					assert.NoError(t, hang(ctx, s, func() { close(started); <-end }))
				})
				<-started
				for range 5 {
					for _, ids := range [][]string{{"hung"}, {"x", "hung"}, {"y", "x", "hung"}} {
						all.Go(func() { assert.NoError(t, db.Update(ctx, inEach(s, nil, ids...))) })
					}
				}
				synctest.Wait()
				start := time.Now()
				require.NoError(t, db.Update(ctx, inEach(s, nil, "z", "new")))
				assert.Zero(t, time.Since(start), "no Update wants these")
				for _, id := range []string{"x", "y"} {
					tally.Add(t, s, id, 1)
					require.NoError(t, db.Update(ctx, inEach(s, nil, id, "z")))
				}
				assert.LessOrEqual(t, time.Since(start), time.Second)
				close(end)
				all.Wait()
				for id, want := range map[string]uint64{"hung": 1 + 15, "x": 1 + 10 + 2, "y": 1 + 5 + 2, "z": 1 + 3} {
					st, err := s.Load(ctx, id)
					require.NoError(t, err)
					assert.Equal(t, want, st.Seq, id)
				}
				require.NoError(t, db.Close())
			})
		})
	}
}

// TestDB_Update_TransfersInEveryOrder transfers amounts between a few machines from many
// goroutines, which lock them in any order. Nothing may deadlock, each transfer is stored once, and
// the callbacks always see the correct total. If all acquire their machines in the same order and
// before they write, each callback runs once.
func TestDB_Update_TransfersInEveryOrder(t *testing.T) {
	t.Parallel()
	const workers, transfers, machines = 12, 60, 5
	for seed := range uint64(long.Pick(2, 6)) {
		ordered := seed%3 == 0
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 1 + int(seed)}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			var all sync.WaitGroup
			var runs atomic.Int64
			for w := range workers {
				all.Go(func() {
					rng := rand.New(rand.NewPCG(seed, uint64(w)))
					for range transfers {
						ids := rng.Perm(machines)[:2+rng.IntN(machines-1)]
						if ordered {
							slices.Sort(ids)
						}
						amount, pause := 2*int64(rng.IntN(100)), rng.IntN(3)
						assert.NoError(t, db.Update(ctx, func(tx *savepoint.Tx) error {
							runs.Add(1)
							for i := 0; ordered && i < len(ids); i++ {
								dbtest.Must(t)(s.In(tx, fmt.Sprint(ids[i])))
							}
							sum := int64(0)
							for i, id := range ids {
								m, err := s.In(tx, fmt.Sprint(id))
								if err != nil {
									return err
								}
								sum += m.State().Sum
								runtime.Gosched()
								time.Sleep(time.Duration(pause) * time.Millisecond) // on the bubble's fake clock
								if i < 2 {
									if err := m.Append(tally.Added{N: amount * int64(1-2*i)}); err != nil {
										return err
									}
								}
							}
							if len(ids) == machines {
								assert.Zero(t, sum)
							}
							return nil
						}))
					}
				})
			}
			all.Wait()
			sum, records := int64(0), uint64(0)
			for id := range machines {
				st, err := s.Load(ctx, fmt.Sprint(id))
				require.NoError(t, err)
				sum, records = sum+st.Value.Sum, records+st.Seq
			}
			assert.Zero(t, sum)
			assert.EqualValues(t, 2*workers*transfers, records)
			assert.Equal(t, ordered, runs.Load() == workers*transfers, "%d runs", runs.Load())
			require.NoError(t, db.Close())
		})
	}
}

// TestDB_Update_Key retries transfers with the same Key, as clients do after a lost response. Each
// transfer happens once, whichever machine the retry accesses first, even after reopening.
func TestDB_Update_Key(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		ctx, k := t.Context(), tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		transfer := func(s *savepoint.Store[tally.State], key string, ids ...string) error {
			return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				for _, id := range ids {
					m, err := s.In(tx, id)
					if err != nil {
						return err
					}
					if err := m.Append(tally.Added{N: 2}); err != nil {
						return err
					}
				}
				return nil
			}, savepoint.Key(key))
		}
		sums := func(s *savepoint.Store[tally.State]) (out []int64) {
			for _, id := range []string{"a", "b", "c"} {
				st, err := s.Load(ctx, id)
				require.NoError(t, err)
				out = append(out, st.Value.Sum)
			}
			return out
		}
		dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
			require.NoError(t, transfer(s, "one", "a", "b"))
			require.NoError(t, transfer(s, "one", "a", "b"))
			require.NoError(t, transfer(s, "two", "c", "a"))
			require.NoError(t, transfer(s, "one", "c", "b"), "b remembers it, and c is not written to")
			assert.Equal(t, []int64{4, 2, 2}, sums(s))
		})
		dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
			require.NoError(t, transfer(s, "two", "a", "c"))
			require.NoError(t, transfer(s, "one", "b"))
			assert.Equal(t, []int64{4, 2, 2}, sums(s))
			_, err := s.Append(ctx, "b", tally.Added{N: 2}, savepoint.Key("one"))
			require.ErrorIs(t, err, savepoint.ErrKeyReused)
			_, err = s.Append(ctx, "c", tally.Added{N: 2}, savepoint.Key("three"))
			require.NoError(t, err)
			require.ErrorIs(t, transfer(s, "three", "a", "c"), savepoint.ErrKeyReused)
			err = s.DB().Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, "a", savepoint.Key("own")); return err })
			dbtest.AssertError(t, err, savepoint.ErrUnsupported, "pass it to DB.Update")
			assert.Equal(t, []int64{4, 2, 4}, sums(s))
		})
	})
}
