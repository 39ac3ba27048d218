//go:build slow

package write_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// nestCallback is an application function that the library calls while it holds the lock of machine
// "a".
type nestCallback struct {
	name string
	warm bool // the machine is in memory already
	// run makes the library call the function, which calls do.
	run func(ctx context.Context, db *savepoint.DB, s *savepoint.Store[nest], do func())
}

func nestCallbacks() []nestCallback {
	type store = *savepoint.Store[nest]
	all := []nestCallback{
		{"View", true, func(ctx context.Context, _ *savepoint.DB, s store, do func()) {
			_ = s.View(ctx, "a", func(*savepoint.State[nest]) error { do(); return nil })
		}},
		{"Update", true, func(ctx context.Context, _ *savepoint.DB, s store, do func()) {
			_, _ = s.Update(ctx, "a", func(m *savepoint.Machine[nest]) error { do(); return m.Append(egg{1}) })
		}},
		{"db.Update", true, func(ctx context.Context, db *savepoint.DB, s store, do func()) {
			_ = db.Update(ctx, func(tx *savepoint.Tx) error {
				m, err := s.In(tx, "a")
				do()
				return errors.Join(err, m.Append(egg{1}))
			})
		}},
		{"Merge", true, func(ctx context.Context, _ *savepoint.DB, s store, do func()) {
			nestHook.set("Merge", do)
			_, _ = s.Save(ctx, "a", nest{N: 5}, savepoint.IfSeq(1))
		}},
		{"New", false, func(ctx context.Context, _ *savepoint.DB, s store, do func()) {
			_, _ = s.Delete(ctx, "a")
			nestHook.set("New", do)
			_, _ = s.Append(ctx, "a", egg{1})
		}},
	}
	hooked := func(name string, warm bool) {
		all = append(all, nestCallback{name, warm, func(ctx context.Context, _ *savepoint.DB, s store, do func()) {
			nestHook.set(name, do)
			_, _ = s.Append(ctx, "a", egg{1})
		}})
	}
	for _, name := range []string{"Apply", "Validate", "Phase"} { // both in a write and in a rebuild
		hooked(name, true)
		hooked(name, false)
	}
	hooked("Check", true)
	hooked("SnapshotWhen", true)
	hooked("Up", false)
	return all
}

// TestNested_EveryVerbInEveryCallback calls every method of DB and Store from every application
// function that runs under a lock, for the same machine and for another one. Each call must either
// work or promptly return ErrNested. The methods are found by reflection.
func TestNested_EveryVerbInEveryCallback(t *testing.T) {
	for n, c := range nestCallbacks() {
		name := c.name + " of a rebuild"
		if c.warm {
			name = c.name
		}
		t.Run(name, func(t *testing.T) {
			long.Sample(t, n%6 == 0 || (n%3 == 0 && long.Race()))
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				refused := 0
				for i, methods := 0, 1; i < methods; i++ {
					for j, id := range []string{"a", "other"} {
						if long.Quick() && i > 0 && i%2 == j { // the first iteration determines the number of methods
							continue
						}
						e := keptMemory()
						db, s := openNests(t, e, savepoint.Hybrid, 1)
						alive(t, ctx, s, "a", "other")
						require.NoError(t, db.Close())
						db, s = openNests(t, e, savepoint.Hybrid, 2)
						if c.warm {
							alive(t, ctx, s, "a", "other")
						}
						all := methodsOf(t, db, s)
						methods = len(all)
						called := false
						c.run(ctx, db, s, func() {
							called = true
							start := time.Now() // on the bubble's fake clock, only waiting takes time
							err := all[i].call(ctx, id)
							if time.Since(start) > 0 {
								assert.ErrorIs(t, err, savepoint.ErrNested, "%s of %q waited %v", all[i].name, id, time.Since(start))
								assert.Less(t, time.Since(start), time.Second, "%s of %q: %v", all[i].name, id, err)
							}
							if errors.Is(err, savepoint.ErrNested) {
								refused++
							}
						})
						assert.True(t, called)
						alive(t, ctx, s, "a", "other")
						require.NoError(t, db.Close(), "after %s of %q", all[i].name, id)
					}
				}
				assert.Greater(t, refused, 20, "calls that were refused")
			})
		})
	}
}

// TestNested_Text checks that the error names the nested call, the application function that made
// it, and the outer call that runs that function.
func TestNested_Text(t *testing.T) {
	_, s := openNests(t, keptMemory(), savepoint.Hybrid, 1)
	ctx := t.Context()
	nestHook.set("Validate", func() {
		_, err := s.Load(ctx, "a")
		dbtest.AssertError(t, err, savepoint.ErrNested, `"a"`, "Store.Load was called from ", "nestKind.func", "which Store.Append is running")
	})
	require.True(t, alive(t, ctx, s, "a"))
	nestHook.set("Check", func() {
		_, err := s.Load(ctx, "a")
		dbtest.AssertError(t, err, savepoint.ErrNested, "Store.Load was called from ", ".egg.Check", "which Store.Update is running")
	})
	_, err := s.Update(ctx, "a", func(m *savepoint.Machine[nest]) error { return m.Append(egg{1}) })
	require.NoError(t, err)
}

// TestNested_LegalWaits checks that a call from another database's callback, and In within its
// DB.Update, wait as long as necessary. A call back into the first database is rejected, however
// many databases are open.
func TestNested_LegalWaits(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var dbs []*savepoint.DB
		var stores []*savepoint.Store[nest]
		for range 40 {
			db, s := openNests(t, keptMemory(), savepoint.Hybrid, 1)
			require.True(t, alive(t, ctx, s, "a", "b"))
			dbs, stores = append(dbs, db), append(stores, s)
		}
		// busy keeps a machine's lock for ten seconds.
		busy := func(s *savepoint.Store[nest], id string) {
			held := make(chan struct{})
			go s.View(ctx, id, func(*savepoint.State[nest]) error { close(held); time.Sleep(10 * time.Second); return nil })
			<-held
		}
		for i, first := range stores {
			second := stores[(i+1)%len(stores)]
			busy(second, "a")
			require.NoError(t, first.View(ctx, "a", func(*savepoint.State[nest]) error {
				_, err := second.Load(ctx, "a")
				require.NoError(t, err)
				return second.View(ctx, "a", func(*savepoint.State[nest]) error {
					_, err := first.Load(ctx, "a")
					dbtest.AssertError(t, err, savepoint.ErrNested, "Store.View")
					return nil
				})
			}))
			busy(first, "b")
			require.NoError(t, dbs[i].Update(ctx, func(tx *savepoint.Tx) error {
				_, err := first.In(tx, "a")
				require.NoError(t, err)
				_, err = first.In(tx, "b")
				return err
			}))
		}
		for _, db := range dbs {
			require.NoError(t, db.Close())
		}
	})
}

// TestNested_CrossedCallbacks checks that two callbacks that need each other's machine do not
// deadlock.
func TestNested_CrossedCallbacks(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := openNests(t, keptMemory(), savepoint.Hybrid, 1)
		require.True(t, alive(t, ctx, s, "a", "b"))
		errs := make(chan error, 2)
		for id, other := range map[string]string{"a": "b", "b": "a"} {
			go func() {
				_, err := s.Update(ctx, id, func(m *savepoint.Machine[nest]) error {
					time.Sleep(time.Second)
					_, err := s.Load(ctx, other)
					return err
				})
				errs <- err
			}()
		}
		require.ErrorIs(t, errors.Join(<-errs, <-errs), savepoint.ErrNested)
		require.True(t, alive(t, ctx, s, "a", "b"))
		require.NoError(t, db.Close())
	})
}

// TestNested_FullQueue checks that a write is rejected inside a callback that holds the only queue
// slot.
func TestNested_FullQueue(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 1}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		_, err := s.Update(ctx, "a", func(m *savepoint.Machine[tally.State]) error {
			_, err := s.Append(ctx, "b", tally.Added{N: 1})
			dbtest.AssertError(t, err, savepoint.ErrNested, "a queue slot", "Store.Append", "Store.Update")
			return m.Append(tally.Added{N: 2})
		})
		require.NoError(t, err)
		require.NoError(t, db.Close())
	})
}

// TestNested_UnsavedWrite checks that under SnapshotOnly, a callback cannot wait for a write that
// its own machine has yet to store.
func TestNested_UnsavedWrite(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.SnapshotOnly(time.Minute))
		ack := s.Go(ctx, "a", tally.Added{N: 1})
		require.NoError(t, s.View(context.WithoutCancel(ctx), "a", func(*savepoint.State[tally.State]) error {
			require.ErrorIs(t, ack.Err(), savepoint.ErrNested)
			return nil
		}))
		require.NoError(t, ack.Err(), "the write is stored all the same")
		require.NoError(t, db.Close())
	})
}

// TestWaiting_OneStuckMachine checks that a stuck callback blocks only its own machine. Calls for
// that machine beyond Options.Waiting fail with ErrBusy, and all other machines keep working. The
// same holds for DB.Update.
func TestWaiting_OneStuckMachine(t *testing.T) {
	const waiting = 20
	for _, across := range []bool{false, true} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 4, Waiting: waiting}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			end, started := make(chan struct{}), make(chan struct{})
			write := func(do func()) error {
				if !across {
					_, err := s.Update(ctx, "stuck", func(m *savepoint.Machine[tally.State]) error { do(); return m.Append(tally.Added{N: 2}) })
					return err
				}
				return db.Update(ctx, func(tx *savepoint.Tx) error {
					m, err := s.In(tx, "stuck")
					if err != nil {
						return err
					}
					do()
					return m.Append(tally.Added{N: 2})
				})
			}
			errs := make(chan error, 2*waiting+1)
			go func() { errs <- write(func() { close(started); <-end }) }()
			<-started
			for range 2 * waiting {
				go func() { errs <- write(func() {}) }()
			}
			synctest.Wait()
			require.Len(t, errs, waiting, "calls that are rejected immediately")
			for range waiting {
				dbtest.AssertError(t, <-errs, savepoint.ErrBusy, "20 calls are already waiting")
			}
			tally.Add(t, s, "other", 100)
			close(end)
			for range waiting + 1 {
				require.NoError(t, <-errs)
			}
			st, err := s.Load(ctx, "stuck")
			require.NoError(t, err)
			require.EqualValues(t, waiting+1, st.Seq)
			require.NoError(t, db.Close())
		})
	}
}

// TestNested_Register calls each read method, and Register itself, from the New of a kind that is
// being registered. Nothing may deadlock.
func TestNested_Register(t *testing.T) {
	for name, call := range map[string]func(db *savepoint.DB) error{
		"Kinds": func(db *savepoint.DB) error { _, err := db.Kinds(t.Context()); return err },
		"Stats": func(db *savepoint.DB) error { db.Stats(); return nil },
		"Query": func(db *savepoint.DB) error { _, err := db.Query(t.Context(), savepoint.Query{}); return err },
		"Register": func(db *savepoint.DB) error {
			_, err := savepoint.Register(db, tally.Kind("other", 0, tally.NoPolicy))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := dbtest.Open(t, savepoint.Memory, nil)
			k, called := table.Kind(), false
			k.New = func() table.State {
				if !called {
					called = true
					if err := call(db); name == "Register" {
						dbtest.AssertError(t, err, savepoint.ErrNested, "Register")
					} else {
						assert.NoError(t, err)
					}
				}
				return table.State{Phase: "waiting"}
			}
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			table.Begin(t, s, "g", 1)
			assert.True(t, called)
		})
	}
}

// TestNested_Iterator ranges over a machine's records inside an Update of the same machine. The
// error must name the method, also if the compiler inlines the iterator into its caller.
func TestNested_Iterator(t *testing.T) {
	s := table.Register(t, dbtest.Open(t, savepoint.Memory, nil))
	_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[table.State]) error {
		if err := m.Append(&table.Noted{}); err != nil {
			return err
		}
		for _, err := range s.Events(t.Context(), "g", savepoint.EventRange{}) {
			return err
		}
		return nil
	})
	dbtest.AssertError(t, err, savepoint.ErrNested, "Store.Events was called from ", "which Store.Update is running")
}
