package stateless_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
)

// TestMachine_ConcurrentFire fires at one machine from many goroutines. Guarantees:
//
//  1. Fire returns nil only if its own trigger is stored, and its actions have run.
//  2. Fire returns the error of its own trigger, never that of a different call.
func TestMachine_ConcurrentFire(t *testing.T) {
	for _, mode := range []lib.FiringMode{lib.FiringQueued, lib.FiringImmediate} {
		s := inFile(t)
		m := s.MachineWithMode("c-1", mode)
		var entered sync.Map
		enter := func(_ context.Context, args ...any) error {
			entered.Store(args[0], true)
			return nil
		}
		m.Configure("A").OnEntry(enter).Permit("go", "B")
		m.Configure("B").OnEntry(enter).Permit("go", "A")
		var all sync.WaitGroup
		for g := range 8 {
			all.Go(func() {
				for i := range 20 {
					if g%2 == 1 {
						assert.ErrorContains(t, m.Fire(fmt.Sprint("unknown ", g)), fmt.Sprint("unknown ", g))
						continue
					}
					name := fmt.Sprint(g, "/", i)
					assert.NoError(t, m.Fire("go", name))
					_, ok := entered.Load(name)
					assert.True(t, ok, "Fire returned before its trigger was handled")
				}
			})
		}
		all.Wait()
		assert.Len(t, stored(t, s, "c-1"), 4*20)
	}
}

// TestStore_ConcurrentMachines fires from many goroutines through separate Machines, some with the
// same ID. Each Fire that returns nil has a record, and the others fail with a conflict.
func TestStore_ConcurrentMachines(t *testing.T) {
	s := inFile(t)
	var fired atomic.Int64
	var all sync.WaitGroup
	for g := range 12 {
		all.Go(func() {
			m := s.Machine(fmt.Sprint("c-", g%3))
			m.Configure("A").Permit("go", "B")
			m.Configure("B").Permit("go", "A")
			for range 20 {
				if err := m.Fire("go"); err == nil {
					fired.Add(1)
				} else {
					assert.ErrorIs(t, err, savepoint.ErrConflict)
				}
			}
		})
	}
	all.Wait()
	n := 0
	for i := range 3 {
		n += len(stored(t, s, fmt.Sprint("c-", i)))
	}
	assert.EqualValues(t, fired.Load(), n)
}

// TestMachine_Conflict fires through a second Machine with the same ID, after the state has been
// read and before the transition is stored.
func TestMachine_Conflict(t *testing.T) {
	s := inMemory(t)
	first, second := s.Machine("c-1"), s.Machine("c-1")
	first.Configure("A").Permit("go", "B")
	second.Configure("A").Permit("stop", "C").OnExit(func(context.Context, ...any) error { return first.Fire("go") })
	err := second.Fire("stop")
	assert.ErrorIs(t, err, savepoint.ErrConflict)
	assert.ErrorContains(t, err, "from state A to B")
	assert.Equal(t, []string{"A -go-> B"}, stored(t, s, "c-1"))
}

// TestMachine_NeverOutdated checks that a Machine continues from what another one has stored since
// its own last trigger.
func TestMachine_NeverOutdated(t *testing.T) {
	s := inMemory(t)
	first, second := s.Machine("c-1"), s.Machine("c-1")
	first.Configure("A").Permit("go", "B")
	first.Configure("B").Permit("go", "wrong")
	first.Configure("C").Permit("go", "D")
	second.Configure("B").Permit("go", "C")
	require.NoError(t, first.Fire("go"))
	require.NoError(t, second.Fire("go"))
	require.NoError(t, first.Fire("go"))
	assert.Equal(t, []string{"A -go-> B", "B -go-> C", "C -go-> D"}, stored(t, s, "c-1"))
}

// TestMachine_FireInAction fires from an entry action, with and without the action's context,
// directly and from a goroutine.
func TestMachine_FireInAction(t *testing.T) {
	ways := map[string]func(ctx context.Context, m *stateless.Machine) error{
		"with the context":    func(ctx context.Context, m *stateless.Machine) error { return m.FireCtx(ctx, "on") },
		"without the context": func(_ context.Context, m *stateless.Machine) error { return m.Fire("on") },
		"from a goroutine that is waited for": func(ctx context.Context, m *stateless.Machine) error {
			result := make(chan error)
			go func() { result <- m.FireCtx(ctx, "on") }()
			return <-result
		},
	}
	for mode, want := range map[lib.FiringMode][]string{
		lib.FiringQueued:    {"enter B", "fired: B", "enter C"},
		lib.FiringImmediate: {"enter B", "enter C", "fired: C"},
	} {
		for name, fire := range ways {
			t.Run(fmt.Sprint(name, ", mode ", mode), func(t *testing.T) {
				s := inMemory(t)
				m := s.MachineWithMode("c-1", mode)
				var n notes
				m.Configure("A").Permit("go", "B")
				m.Configure("B").Permit("on", "C").OnEntry(func(ctx context.Context, _ ...any) error {
					n.add("enter B")
					err := fire(ctx, m)
					n.add(fmt.Sprint("fired: ", m.MustState()))
					return err
				})
				m.Configure("C").OnEntry(n.action("enter C"))
				require.NoError(t, m.Fire("go"))
				assert.Equal(t, want, n.take())
				assert.Equal(t, []string{"A -go-> B", "B -on-> C"}, stored(t, s, "c-1"))
			})
		}
	}
}

// TestMachine_FireAtEachOther runs two machines whose entry actions fire at each other
// concurrently.
func TestMachine_FireAtEachOther(t *testing.T) {
	s := inMemory(t)
	a, b := s.Machine("a"), s.Machine("b")
	var both sync.WaitGroup
	both.Add(2)
	for _, pair := range [][2]*stateless.Machine{{a, b}, {b, a}} {
		pair[0].Configure("A").Permit("go", "B")
		pair[0].Configure("B").Permit("done", "C").OnEntry(func(context.Context, ...any) error {
			both.Done()
			both.Wait()
			return pair[1].Fire("done")
		})
	}
	var all sync.WaitGroup
	all.Go(func() { assert.NoError(t, a.Fire("go")) })
	all.Go(func() { assert.NoError(t, b.Fire("go")) })
	all.Wait()
	assert.Equal(t, "C", a.MustState())
	assert.Equal(t, "C", b.MustState())
}

// TestMachine_LateFire fires with the context of an action that has already returned, while the
// machine is busy. The trigger waits for its turn like any other.
func TestMachine_LateFire(t *testing.T) {
	m := inMemory(t).Machine("c-1")
	var kept context.Context
	started, release := make(chan bool), make(chan bool)
	m.Configure("A").Permit("go", "B")
	m.Configure("B").Permit("go", "C").OnEntry(func(ctx context.Context, _ ...any) error {
		kept = ctx
		return nil
	})
	m.Configure("C").OnEntry(func(context.Context, ...any) error {
		close(started)
		<-release
		return nil
	})
	require.NoError(t, m.Fire("go"))
	var all sync.WaitGroup
	all.Go(func() { assert.NoError(t, m.Fire("go")) })
	<-started
	all.Go(func() { assert.ErrorContains(t, m.FireCtx(kept, "unknown"), "unknown") })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	assert.ErrorIs(t, m.FireCtx(ctx, "go"), context.DeadlineExceeded, "it waits for its turn")
	close(release)
	all.Wait()
}

// TestMachine_ErrorKeepsQueued fires three triggers from an action. The first fails after its
// transition, the second must still run, and the third is refused.
func TestMachine_ErrorKeepsQueued(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	failure := errors.New("the action fails")
	m.Configure("A").Permit("go", "B")
	m.Configure("B").Permit("on", "C").OnEntry(func(context.Context, ...any) error {
		return errors.Join(m.Fire("on"), m.Fire("further"), m.Fire("furthest"))
	})
	m.Configure("C").Permit("further", "D").OnEntry(func(context.Context, ...any) error { return failure })
	err := m.Fire("go")
	assert.ErrorIs(t, err, failure)
	assert.ErrorContains(t, err, "furthest")
	assert.Equal(t, []string{"A -go-> B", "B -on-> C", "C -further-> D"}, stored(t, s, "c-1"))
}

func TestMachine_PanicOfAction(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	m.Configure("B").Permit("go", "C").Permit("on", "A").OnEntry(func(context.Context, ...any) error {
		_ = m.Fire("on")
		panic("the action panics")
	})
	assert.PanicsWithValue(t, "the action panics", func() { _ = m.Fire("go") })
	assert.Equal(t, "B", m.MustState())
	require.NoError(t, m.Fire("go"), "the turn has ended")
	assert.Equal(t, []string{"A -go-> B", "B -go-> C"}, stored(t, s, "c-1"))
}

// TestMachine_ImmediateFireBeforeInitialTransition fires a trigger that leaves a state before the
// state's initial transition. The plain library would lose the transition that the action made.
func TestMachine_ImmediateFireBeforeInitialTransition(t *testing.T) {
	s := inMemory(t)
	m := s.MachineWithMode("c-1", lib.FiringImmediate)
	m.Configure("A").Permit("go", "B")
	m.Configure("B").InitialTransition("B1").Permit("on", "C").OnEntry(func(ctx context.Context, _ ...any) error { return m.FireCtx(ctx, "on") })
	m.Configure("B1").SubstateOf("B")
	assert.ErrorIs(t, m.Fire("go"), savepoint.ErrConflict)
	assert.Equal(t, "C", m.MustState())
}
