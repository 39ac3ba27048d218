package servertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
)

// Open is the function that you pass to [Run]. It must create empty storage, and return a second
// function. Each call of the second function must open a new engine on that same storage. The tests
// close the engines.
type Open func(t *testing.T) func() engine.Engine

// Run runs the package's tests as subtests of t, on the engines that open provides. Every simulated
// server opens its database with savepoint.Options.Shared set.
func Run(t *testing.T, open Open) {
	for _, test := range []struct {
		name string
		run  func(*servers)
	}{
		{"DifferentMachines", testDifferentMachines},
		{"LoadSeesWhatWasAcknowledged", testLoad},
		{"ByTurns", testByTurns},
		{"AtOnce", func(s *servers) { testAtOnce(s, 1) }},
		{"AtOnceFromManyGoroutines", func(s *servers) { testAtOnce(s, 8) }},
		{"GoOnAMachineThatAnotherWroteTo", testGo},
		{"FeedAndWatchWake", testNews},
		{"KindsHaveNumbersOfTheirOwn", testKinds},
		{"PurgedAndBegunAgain", testPurged},
		{"Compacted", testCompacted},
		{"GoUnderSnapshotOnly", testSnapshotOnly},
		{"SeveralMachinesInOneStep", testAcross},
		{"Within", testWithin},
		{"WithinIsHurried", testWithinHurried},
		{"WithinIsOvertaken", testWithinOvertaken},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(&servers{T: t, engine: open(t)}) })
	}
}

// servers simulates several servers in one test, by opening databases that share the same storage.
type servers struct {
	*testing.T
	engine func() engine.Engine
}

// A server is one simulated server: a database on the shared storage, and its Store of ledgers.
type server struct {
	db *savepoint.DB
	*savepoint.Store[ledger]
}

func (s *servers) database() *savepoint.DB {
	s.Helper()
	db, err := savepoint.Open("shared", &savepoint.Options{Engine: s.engine(), Shared: true})
	require.NoError(s, err)
	s.Cleanup(func() { assert.NoError(s, db.Close()) })
	return db
}

func (s *servers) serve(k savepoint.Kind[ledger]) server {
	s.Helper()
	db := s.database()
	store, err := savepoint.Register(db, k)
	require.NoError(s, err)
	return server{db, store}
}

// two returns two servers with the same kind. Only b sets Kind.Recorded, as during the deploy that
// turns it on, so each test has moves of both forms.
func (s *servers) two() (a, b server) {
	k := kindOf("ledger", savepoint.Hybrid)
	a = s.serve(k)
	k.Recorded, k.Unrecorded = true, false
	return a, s.serve(k)
}

// requireSound opens another server, and fails the test unless the machine loads there with n
// events applied and all its stored data is intact. It returns the machine's state.
func (s *servers) requireSound(k savepoint.Kind[ledger], id string, n int) ledger {
	s.Helper()
	c := s.serve(k)
	st, err := c.Load(s.Context(), id)
	require.NoError(s, err, "the machine can be loaded")
	require.Equal(s, n, st.Value.N)
	if k.Strategy != savepoint.SnapshotOnly {
		rep, err := c.Verify(s.Context(), id)
		require.NoError(s, err)
		require.Empty(s, rep.Divergences)
		for _, err := range c.Events(s.Context(), id, savepoint.EventRange{InFile: true}) {
			require.NoError(s, err)
		}
	}
	return st.Value
}

func testDifferentMachines(s *servers) {
	const machines, each = 8, 50
	a, b := s.two()
	var wg sync.WaitGroup
	for i, x := range []server{a, b} {
		for m := range machines {
			wg.Go(func() {
				for n := range each {
					_, err := x.Append(s.Context(), fmt.Sprintf("m%d-%d", i, m), added{fmt.Sprint(i), fmt.Sprint(n)})
					assert.NoError(s, err)
				}
			})
		}
	}
	wg.Wait()
	ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
	defer cancel()
	n, last := 0, uint64(0)
	for r, err := range a.db.Feed(ctx, 0) {
		require.NoError(s, err)
		require.Greater(s, r.Pos, last)
		last = r.Pos
		if n++; n == 2*machines*each {
			break
		}
	}
	require.Equal(s, 2*machines*each, n, "the feed contains the records of both servers")
}

func testLoad(s *servers) {
	a, b := s.two()
	h := newCallHistory("m")
	for n := range 20 {
		for i, x := range []server{a, b} {
			require.NoError(s, h.add(s.Context(), x.Store, added{"x", fmt.Sprint(i, n)}))
			require.NoError(s, h.load(s.Context(), a.Store))
			require.NoError(s, h.load(s.Context(), b.Store))
			require.NoError(s, a.View(s.Context(), "m", func(st *savepoint.State[ledger]) error {
				assert.Equal(s, 2*n+i+1, st.Value.N, "a write that one server acknowledged is visible on all servers")
				return nil
			}))
		}
	}
	h.requireLinearizable(s.T)
}

func testByTurns(s *servers) {
	a, b := s.two()
	for n := range 50 {
		for _, x := range []server{a, b} {
			_, err := x.Append(s.Context(), "m", added{"x", fmt.Sprint(n)})
			require.NoError(s, err)
		}
	}
	s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", 100)
}

// testAtOnce writes and reads one machine concurrently, from several goroutines on both servers.
func testAtOnce(s *servers, goroutines int) {
	a, b := s.two()
	h := newCallHistory("m")
	var acked, refused atomic.Int64
	var wg sync.WaitGroup
	for i, x := range []server{a, b} {
		for g := range goroutines {
			wg.Go(func() {
				for n := range 200 / goroutines {
					switch err := h.add(s.Context(), x.Store, added{fmt.Sprint(i), fmt.Sprint(i, g, n)}); {
					case err == nil:
						acked.Add(1)
					case errors.Is(err, savepoint.ErrConflict) || errors.Is(err, savepoint.ErrAborted): // after 16 conflicts
						refused.Add(1)
					default:
						assert.NoError(s, err)
					}
					assert.NoError(s, h.load(s.Context(), x.Store))
				}
			})
		}
	}
	wg.Wait()
	s.Logf("%d added, %d rejected with a conflict", acked.Load(), refused.Load())
	require.Less(s, refused.Load(), int64(400/20), "writes that the caller has to retry")
	s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", int(acked.Load()))
	h.requireLinearizable(s.T)
}

func testGo(s *servers) {
	a, b := s.two()
	for _, x := range []server{a, b} {
		_, err := x.Append(s.Context(), "m", added{"x", "1"})
		require.NoError(s, err)
	}
	acks := []*savepoint.Ack{a.Go(s.Context(), "m", added{"a", "2"}), a.Go(s.Context(), "m", added{"a", "3"})}
	for _, ack := range acks {
		require.NoError(s, ack.Err(), "an idle machine is compared with the database before it is used")
	}
	s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", 4)
}

// testNews checks that Feed and Watch on one server deliver the writes of another server.
func testNews(s *servers) {
	a, b := s.two()
	ctx, cancel := context.WithTimeout(s.Context(), 20*time.Second)
	defer cancel()
	const n = 50
	var wg sync.WaitGroup
	wg.Go(func() {
		seen := 0
		for _, err := range b.db.Feed(ctx, 0) {
			if !assert.NoError(s, err) {
				return
			}
			if seen++; seen == 2*n {
				return
			}
		}
	})
	wg.Go(func() {
		for r, err := range b.Watch(ctx, "m", 0) {
			if !assert.NoError(s, err) || r.Seq == n {
				return
			}
		}
	})
	for i := range n {
		time.Sleep(time.Millisecond) // make the readers wait repeatedly
		for _, id := range []string{"m", "other"} {
			_, err := a.Append(ctx, id, added{"a", fmt.Sprint(i)})
			require.NoError(s, err)
		}
	}
	wg.Wait()
}

// testKinds registers kinds on both servers concurrently, both distinct kinds and the same kind.
func testKinds(s *servers) {
	a, b := s.database(), s.database()
	for i := range 20 {
		var wg sync.WaitGroup
		for j, db := range []*savepoint.DB{a, b} {
			wg.Go(func() {
				for _, name := range []string{fmt.Sprintf("k%d-%d", i, j), fmt.Sprintf("both%d", i)} {
					store, err := savepoint.Register(db, kindOf(name, savepoint.Hybrid))
					if !assert.NoError(s, err) {
						return
					}
					_, err = store.Append(s.Context(), fmt.Sprint("m", j), added{"x", "1"})
					assert.NoError(s, err)
				}
			})
		}
		wg.Wait()
	}
	e := s.engine()
	defer e.Close()
	counts, err := e.Counts(s.Context())
	require.NoError(s, err)
	machines := map[uint32]int64{}
	for _, c := range counts {
		machines[c.Kind] += c.Machines
	}
	require.Len(s, machines, 60, "each kind has a unique number")
	two := 0
	for kind, n := range machines {
		require.LessOrEqual(s, n, int64(2), "kind %d", kind)
		if n == 2 {
			two++
		}
	}
	require.Equal(s, 20, two, "a kind that both servers registered has a single number")
}

func testPurged(s *servers) {
	a, b := s.two()
	for range 3 {
		_, err := b.Append(s.Context(), "m", added{"old", "1"})
		require.NoError(s, err)
	}
	require.NoError(s, a.Purge(s.Context(), "m"))
	for range 3 {
		_, err := a.Append(s.Context(), "m", added{"new", "1"})
		require.NoError(s, err)
	}
	_, err := b.Append(s.Context(), "m", added{"late", "1"})
	require.NoError(s, err)
	l := s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", 4)
	require.Zero(s, l.Who["old"])
}

// testCompacted compacts a machine that the other server has cached and is writing to.
func testCompacted(s *servers) {
	a, b := s.two()
	const n, goroutines = 30, 4
	for i := range n {
		_, err := b.Append(s.Context(), "m", added{"b", fmt.Sprint(i)})
		require.NoError(s, err)
	}
	var wg sync.WaitGroup
	for g := range goroutines {
		wg.Go(func() {
			for i := range n {
				_, err := b.Append(s.Context(), "m", added{"b", fmt.Sprint(g, i)})
				assert.NoError(s, err)
			}
		})
	}
	for to := uint64(5); to <= 25; to += 5 {
		_, err := a.Compact(s.Context(), "m", savepoint.AtSeq(to))
		assert.NoError(s, err)
	}
	wg.Wait()
	s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", n+goroutines*n)
}

func testSnapshotOnly(s *servers) {
	k := kindOf("lazy", savepoint.SnapshotOnly)
	a, b := s.serve(k), s.serve(k)
	_, err := a.Append(s.Context(), "m", added{"a", "1"})
	require.NoError(s, err)
	_, err = b.Load(s.Context(), "m")
	require.NoError(s, err)
	ack := a.Go(s.Context(), "m", added{"a", "2"})
	_, err = b.Append(s.Context(), "m", added{"b", "1"})
	require.NoError(s, err)
	flushed := a.db.Flush(s.Context())
	want := 2
	if ack.Err() == nil {
		want = 3
	} else {
		require.ErrorIs(s, ack.Err(), savepoint.ErrConflict)
		require.Error(s, flushed, "Flush must return an error, because an earlier write failed with a conflict and was not stored")
	}
	st, err := a.Load(s.Context(), "m")
	require.NoError(s, err)
	require.Equal(s, want, st.Value.N, "a write that was not stored is discarded from memory")
	l := s.requireSound(k, "m", want)
	require.Equal(s, 1, l.Who["b"])
}

// testAcross writes to two machines in one step from both servers, and checks that the machines end
// up in the same state.
func testAcross(s *servers) {
	a, b := s.two()
	var acked, refused atomic.Int64
	var wg sync.WaitGroup
	for i, x := range []server{a, b} {
		wg.Go(func() {
			for n := range 100 {
				err := x.db.Update(s.Context(), func(tx *savepoint.Tx) error {
					for _, id := range []string{"l", "r"} {
						m, err := x.In(tx, id)
						if err != nil {
							return err
						}
						if err := m.Append(added{fmt.Sprint(i), fmt.Sprint(i, n)}); err != nil {
							return err
						}
					}
					return nil
				})
				switch {
				case err == nil:
					acked.Add(1)
				case errors.Is(err, savepoint.ErrConflict) || errors.Is(err, savepoint.ErrAborted):
					refused.Add(1)
				default:
					assert.NoError(s, err)
				}
			}
		})
	}
	wg.Wait()
	s.Logf("%d stored, %d rejected with a conflict", acked.Load(), refused.Load())
	require.Less(s, refused.Load(), int64(10))
	k := kindOf("ledger", savepoint.Hybrid)
	l, r := s.requireSound(k, "l", int(acked.Load())), s.requireSound(k, "r", int(acked.Load()))
	require.Equal(s, l, r)
}
