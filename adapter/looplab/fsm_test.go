package looplab_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/looplab/fsm"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/looplab"
	"github.com/liap-tui/savepoint/savepointtest"
)

func TestFSM_RefusedEvents(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, fsm.Callbacks{"before_open": func(_ context.Context, e *fsm.Event) { e.Cancel(errors.New("locked")) }})
	assert.ErrorAs(t, d.Event(t.Context(), "close"), new(fsm.InvalidEventError))
	assert.ErrorAs(t, d.Event(t.Context(), "burn"), new(fsm.UnknownEventError))
	assert.ErrorContains(t, d.Event(t.Context(), "open"), "locked")
	assert.ErrorAs(t, d.Event(t.Context(), "knock"), new(fsm.NoTransitionError))
	assert.Empty(t, stored(t, s))
}

func TestFSM_ArgumentThatCannotBeStored(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, nil)
	err := d.Event(t.Context(), "open", "bob", make(chan int))
	assert.ErrorIs(t, err, savepoint.ErrBadEvent)
	assert.ErrorContains(t, err, "Args[1]")
	assert.Equal(t, "closed", d.Current())
	require.NoError(t, d.Event(t.Context(), "open", "bob"))
}

// TestFSM_Concurrent fires at one machine from many goroutines. Guarantees:
//
//  1. Each event that succeeds has a record, and the library rejected the others.
//  2. Each event runs the callbacks of its own state. The plain library mixes them up.
func TestFSM_Concurrent(t *testing.T) {
	s := inFile(t)
	own := func(state string) fsm.Callback {
		return func(_ context.Context, e *fsm.Event) { assert.Equal(t, state, e.Dst) }
	}
	d := door(t, s, fsm.Callbacks{"enter_open": own("open"), "enter_closed": own("closed")}, "last")
	var fired atomic.Int64
	var all sync.WaitGroup
	for g := range 8 {
		all.Go(func() {
			for i := range 25 {
				d.SetMetadata("last", fmt.Sprint(g, i))
				if err := d.Event(t.Context(), []string{"open", "close"}[g%2]); err == nil {
					fired.Add(1)
				} else {
					assert.ErrorAs(t, err, new(fsm.InvalidEventError))
				}
			}
		})
	}
	all.Wait()
	n := 0
	for _, r := range stored(t, s) {
		if r != "noted" {
			n++
		}
	}
	assert.EqualValues(t, fired.Load(), n)
	assert.Equal(t, d.Current(), door(t, s, nil).Current())
}

// TestStore_ConcurrentFSMs fires from many goroutines through separate FSMs, some with the same ID.
func TestStore_ConcurrentFSMs(t *testing.T) {
	s := inFile(t)
	var fired atomic.Int64
	var all sync.WaitGroup
	for g := range 12 {
		all.Go(func() {
			for range 20 {
				d, err := s.FSM(t.Context(), fmt.Sprint("d-", g%3), doorEvents, nil)
				if !assert.NoError(t, err) {
					return
				}
				if err := d.Event(t.Context(), d.AvailableTransitions()[0]); err == nil {
					fired.Add(1)
				} else if !errors.As(err, new(fsm.NoTransitionError)) {
					assert.ErrorIs(t, err, savepoint.ErrConflict)
				}
			}
		})
	}
	all.Wait()
	var records uint64
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		records += h.Seq
	}
	assert.EqualValues(t, fired.Load(), records)
}

// TestFSM_EventWaitsForItsTurn fires events while a callback is running. An unrelated event must
// wait, and so must one with the context of a callback that has returned. One that is fired on
// behalf of the running callback must not.
func TestFSM_EventWaitsForItsTurn(t *testing.T) {
	var kept context.Context
	started, release := make(chan bool), make(chan bool)
	var d *looplab.FSM
	d = door(t, inMemory(t), fsm.Callbacks{
		"enter_open": func(ctx context.Context, _ *fsm.Event) { kept = ctx },
		"enter_closed": func(ctx context.Context, e *fsm.Event) {
			if e.Event == "knock" {
				return
			}
			close(started)
			<-release
			result := make(chan error)
			go func() { result <- d.Event(ctx, "open") }()
			assert.NoError(t, <-result)
		},
	})
	require.NoError(t, d.Event(t.Context(), "open"))
	ended := kept
	var all sync.WaitGroup
	all.Go(func() { assert.NoError(t, d.Event(t.Context(), "close")) })
	<-started
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	assert.ErrorIs(t, d.Event(ctx, "open"), context.DeadlineExceeded)
	late := make(chan error, 1)
	go func() { late <- d.Event(context.WithoutCancel(ended), "knock") }()
	select {
	case err := <-late:
		assert.Fail(t, "the event did not wait", "%v", err)
	case <-time.After(20 * time.Millisecond):
	}
	close(release)
	all.Wait()
	assert.NoError(t, <-late)
	assert.Equal(t, "closed", d.Current())
}

// TestFSM_Behind checks that an FSM gets a conflict if its state differs from the stored one,
// because a second FSM has changed the machine or because SetState was called.
func TestFSM_Behind(t *testing.T) {
	s := inMemory(t)
	a, b := door(t, s, nil), door(t, s, nil)
	require.NoError(t, a.Event(t.Context(), "open"))
	err := b.Event(t.Context(), "open")
	assert.ErrorIs(t, err, savepoint.ErrConflict)
	assert.ErrorContains(t, err, "get a new FSM from the Store")
	assert.Equal(t, "closed", b.Current())
	a.SetState("closed")
	assert.ErrorIs(t, a.Event(t.Context(), "open"), savepoint.ErrConflict)
	assert.Equal(t, []string{"closed -open-> open"}, stored(t, s))
}

// TestFSM_EventInCallback fires from a callback of the new state, with the callback's context and
// with a different one.
func TestFSM_EventInCallback(t *testing.T) {
	for name, fire := range map[string]func(ctx context.Context, e *fsm.Event, d *looplab.FSM) error{
		"through the library": func(ctx context.Context, e *fsm.Event, _ *looplab.FSM) error { return e.FSM.Event(ctx, "close") },
		"without its context": func(_ context.Context, e *fsm.Event, _ *looplab.FSM) error {
			return e.FSM.Event(context.Background(), "close")
		},
		"through the FSM": func(ctx context.Context, _ *fsm.Event, d *looplab.FSM) error { return d.Event(ctx, "close") },
		"through the FSM without its context": func(_ context.Context, _ *fsm.Event, d *looplab.FSM) error {
			return d.Event(context.Background(), "close")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := inMemory(t)
			var d *looplab.FSM
			d = door(t, s, fsm.Callbacks{"enter_open": func(ctx context.Context, e *fsm.Event) { e.Err = fire(ctx, e, d) }})
			require.NoError(t, d.Event(t.Context(), "open"))
			assert.Equal(t, "closed", d.Current())
			assert.Equal(t, []string{"closed -open-> open", "open -close-> closed"}, stored(t, s))
		})
	}
}

func TestFSM_PanicOfCallback(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, fsm.Callbacks{"enter_open": func(context.Context, *fsm.Event) { panic("the callback panics") }})
	assert.PanicsWithValue(t, "the callback panics", func() { _ = d.Event(t.Context(), "open") })
	assert.Equal(t, "open", d.Current())
	require.NoError(t, d.Event(t.Context(), "close"))
	assert.Equal(t, []string{"closed -open-> open", "open -close-> closed"}, stored(t, s))
}

// TestFSM_Asynchronous defers a transition with Async, in each of the two callbacks that allow it.
func TestFSM_Asynchronous(t *testing.T) {
	for _, name := range []string{"leave_closed", "leave_state"} {
		t.Run(name, func(t *testing.T) {
			s, faults := withFaults(t)
			var seen []string
			d := door(t, s, fsm.Callbacks{
				name:         func(_ context.Context, e *fsm.Event) { e.Async() },
				"enter_open": func(context.Context, *fsm.Event) { seen = stored(t, s) },
			})
			assert.ErrorAs(t, d.Transition(), new(fsm.NotInTransitionError))
			ctx, cancel := context.WithCancel(t.Context())
			assert.ErrorAs(t, d.Event(ctx, "open"), new(fsm.AsyncError))
			cancel()
			assert.Empty(t, stored(t, s))
			assert.ErrorAs(t, d.Event(t.Context(), "open"), new(fsm.InTransitionError))

			faults.Inject(savepointtest.FailOnce(1))
			assert.ErrorIs(t, d.Transition(), savepointtest.ErrInjected)
			assert.Equal(t, "closed", d.Current())
			require.NoError(t, d.Transition())
			assert.Equal(t, "open", d.Current())
			assert.Equal(t, []string{"closed -open-> open"}, seen)
		})
	}
}

func TestFSM_AsynchronousCancelled(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, fsm.Callbacks{"leave_closed": func(_ context.Context, e *fsm.Event) { e.Async() }})
	var async fsm.AsyncError
	require.ErrorAs(t, d.Event(t.Context(), "open"), &async)
	async.CancelTransition()
	require.NoError(t, d.Transition())
	assert.Equal(t, "closed", d.Current())
	assert.Empty(t, stored(t, s))
}

// TestFSM_AsynchronousInCallback starts an asynchronous transition from a callback, through the
// library's FSM, so that the adapter does not see it.
func TestFSM_AsynchronousInCallback(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, fsm.Callbacks{
		"enter_open": func(ctx context.Context, e *fsm.Event) { _ = e.FSM.Event(ctx, "close") },
		"leave_open": func(_ context.Context, e *fsm.Event) { e.Async() },
	})
	require.NoError(t, d.Event(t.Context(), "open"))
	assert.ErrorContains(t, d.Transition(), "which stores nothing")
	assert.Equal(t, "open", d.Current())
}

func TestFSM_Metadata(t *testing.T) {
	s, faults := withFaults(t)
	callbacks := fsm.Callbacks{
		"before_open": func(_ context.Context, e *fsm.Event) { e.FSM.SetMetadata("by", e.Args[0]) },
		"after_open":  func(_ context.Context, e *fsm.Event) { e.FSM.SetMetadata("count", int64(1)) },
		"after_knock": func(_ context.Context, e *fsm.Event) { e.FSM.DeleteMetadata("by") },
	}
	d := door(t, s, callbacks, "by", "count")
	d.SetMetadata("other", make(chan int))
	require.NoError(t, d.Event(t.Context(), "open", "bob"))
	require.NoError(t, d.Event(t.Context(), "close"))
	assert.Equal(t, []string{"closed -open-> open", "noted", "open -close-> closed"}, stored(t, s))

	d = door(t, reopen(t, faults), callbacks) // the keys are in the file
	by, _ := d.Metadata("by")
	count, _ := d.Metadata("count")
	_, other := d.Metadata("other")
	assert.Equal(t, []any{"bob", int64(1), false}, []any{by, count, other})

	assert.Equal(t, fsm.NoTransitionError{}, d.Event(t.Context(), "knock"))
	_, ok := door(t, reopen(t, faults), nil).Metadata("by")
	assert.False(t, ok)
}

func TestFSM_MetadataThatWouldChange(t *testing.T) {
	s := inMemory(t)
	d := door(t, s, fsm.Callbacks{"after_open": func(_ context.Context, e *fsm.Event) { e.FSM.SetMetadata("count", 1) }}, "count")
	d.SetMetadata("count", 1)
	err := d.Event(t.Context(), "open")
	assert.ErrorContains(t, err, `fire open at door "d-1": metadata "count" has type int`)
	assert.Equal(t, "closed", d.Current())
	assert.Empty(t, stored(t, s))
	d.DeleteMetadata("count")
	err = d.Event(t.Context(), "open")
	assert.ErrorContains(t, err, `store the metadata of door "d-1", after its transition`)
	assert.Equal(t, "open", d.Current())
	assert.Equal(t, []string{"closed -open-> open"}, stored(t, s))
}

func TestRegister_Refused(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	_, err = looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door", Events: savepoint.Events[looplab.State]{}, Unrecorded: true}, "closed")
	assert.ErrorContains(t, err, "leave them empty")
	_, err = looplab.Register(db, savepoint.Kind[looplab.State]{}, "closed")
	assert.ErrorAs(t, err, new(*savepoint.KindError))
}

// TestFSM_Refused checks a transition that the FSM allows but the rules of the kind refuse.
func TestFSM_Refused(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err := looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door", Legal: map[string][]string{"open": {"closed"}}}, "closed")
	require.NoError(t, err)
	d := door(t, s, nil)
	err = d.Event(t.Context(), "open")
	assert.ErrorAs(t, err, new(fsm.CanceledError))
	no, ok := errors.AsType[*savepoint.RefusedError](err)
	require.True(t, ok)
	assert.Equal(t, "door d-1 fired: that is not possible now", no.Kind+" "+no.ID+" "+no.Event+": "+no.Why.Error())
	assert.Equal(t, fsm.InvalidEventError{Event: "close", State: "closed"}, d.Event(t.Context(), "close"))
}
