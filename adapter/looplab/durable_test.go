package looplab_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/looplab/fsm"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/looplab"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/savepointtest"
)

// TestFSM_StoresBeforeCallbacks checks, from inside each callback, what is already durable.
func TestFSM_StoresBeforeCallbacks(t *testing.T) {
	s := inFile(t)
	seen := map[string]int{}
	callbacks := fsm.Callbacks{}
	for _, name := range []string{"before_open", "before_event", "leave_closed", "leave_state", "enter_open", "enter_state", "after_open", "after_event"} {
		callbacks[name] = func(context.Context, *fsm.Event) { seen[name] = len(stored(t, s)) }
	}
	require.NoError(t, door(t, s, callbacks).Event(t.Context(), "open", "bob"))
	assert.Equal(t, map[string]int{
		"before_open": 0, "before_event": 0, "leave_closed": 0, "leave_state": 0,
		"enter_open": 1, "enter_state": 1, "after_open": 1, "after_event": 1,
	}, seen)
	assert.Len(t, callbacks, 8, "the callbacks stay the caller's")
}

// TestFSM_Crash exits a child process in a callback, and checks the file that it leaves behind.
func TestFSM_Crash(t *testing.T) {
	const variable = "SAVEPOINT_TEST_CRASH"
	path := os.Getenv(variable)
	child := path != ""
	if !child {
		path = filepath.Join(t.TempDir(), "doors.db")
		cmd := exec.Command(os.Args[0], "-test.run=^TestFSM_Crash$")
		cmd.Env = append(os.Environ(), variable+"="+path)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit, "%s", out)
		require.Equal(t, 7, exit.ExitCode(), "%s", out)
	}
	s := open(t, path, nil)
	d := door(t, s, fsm.Callbacks{
		"before_open": func(_ context.Context, e *fsm.Event) { e.FSM.SetMetadata("by", e.Args[0]) },
		"enter_open":  func(context.Context, *fsm.Event) { os.Exit(7) },
	}, "by")
	if child {
		_ = d.Event(t.Context(), "open", "bob")
		return
	}
	assert.False(t, s.DB().OpenReport().Clean)
	assert.Equal(t, "open", d.Current(), "the transition is stored, though its callback has not ended")
	by, ok := d.Metadata("by")
	assert.True(t, ok)
	assert.Equal(t, "bob", by)
	for r, err := range s.Events(t.Context(), "d-1", savepoint.EventRange{}) {
		require.NoError(t, err)
		assert.Equal(t, looplab.Fired{Event: "open", To: "open", Args: []any{"bob"}, Metadata: map[string]any{"by": "bob"}}, r.Event)
	}
	require.NoError(t, d.Event(t.Context(), "close"))
}

func TestFSM_ErrorOfStoring(t *testing.T) {
	for name, c := range map[string]struct {
		fault savepointtest.Fault
		want  error
		after string // the state stored in the file
		again bool   // the same process can continue
	}{
		"once":                 {savepointtest.FailOnce(1), savepointtest.ErrInjected, "closed", true},
		"disk full":            {savepointtest.DiskFull(1, 1), savepoint.ErrDiskFull, "closed", true},
		"disk failure":         {savepointtest.Fail(1), savepointtest.ErrInjected, "closed", false},
		"in doubt, not stored": {savepointtest.InDoubt(1, false), savepoint.ErrInDoubt, "closed", false},
		"in doubt, stored":     {savepointtest.InDoubt(1, true), savepoint.ErrInDoubt, "open", false},
	} {
		t.Run(name, func(t *testing.T) {
			s, faults := withFaults(t)
			var n notes
			d := door(t, s, fsm.Callbacks{"enter_state": n.callback("enter"), "after_event": n.callback("after")})
			faults.Inject(c.fault)
			err := d.Event(t.Context(), "open")
			assert.ErrorIs(t, err, c.want)
			assert.ErrorAs(t, err, new(fsm.CanceledError))
			assert.ErrorContains(t, err, `fire open at door "d-1"`)
			assert.Empty(t, n.take())
			assert.Equal(t, "closed", d.Current())
			faults.Heal()
			if c.again {
				require.NoError(t, d.Event(t.Context(), "open"))
				assert.Equal(t, []string{"enter", "after"}, n.take())
				return
			}
			assert.Error(t, d.Event(t.Context(), "open"))
			assert.Empty(t, n.take())
			assert.Equal(t, c.after, door(t, reopen(t, faults), nil).Current())
		})
	}
}

func TestStore_FSM_Errors(t *testing.T) {
	db, err := savepoint.Open("unreadable", &savepoint.Options{Engine: faulty.New(faulty.FailLoads(engine.ErrUnavailable))})
	require.NoError(t, err)
	s, err := looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door"}, "closed")
	require.NoError(t, err)
	_, err = s.FSM(t.Context(), "d-1", doorEvents, nil)
	assert.ErrorIs(t, err, savepoint.ErrUnavailable)
	_, err = s.FSM(t.Context(), "", doorEvents, nil)
	assert.ErrorIs(t, err, savepoint.ErrBadID)
	require.NoError(t, db.Close())
	_, err = s.FSM(t.Context(), "d-1", doorEvents, nil)
	assert.ErrorIs(t, err, savepoint.ErrClosed)
}

// TestFSM_EndedContext cancels the context at three points: in a callback that runs before the
// transition is stored, before an event, and while the transition is being stored. After the last
// of these, the plain library would reject all further events.
func TestFSM_EndedContext(t *testing.T) {
	var end func()
	s := reopen(t, savepointtest.NewFaults(faulty.New(faulty.BeforeCommit(func() { end() }))))
	var n notes
	d := door(t, s, fsm.Callbacks{
		"leave_closed": func(_ context.Context, e *fsm.Event) {
			if len(e.Args) > 0 {
				end()
			}
		},
		"enter_open": func(ctx context.Context, _ *fsm.Event) {
			assert.NoError(t, ctx.Err())
			n.add("enter")
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	end = cancel
	for range 2 {
		err := d.Event(ctx, "open", "end")
		assert.ErrorIs(t, err, context.Canceled)
		assert.ErrorAs(t, err, new(fsm.CanceledError))
		assert.Equal(t, "closed", d.Current())
		assert.Empty(t, stored(t, s))
	}
	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	end = cancel
	require.NoError(t, d.Event(ctx, "open"))
	assert.Error(t, ctx.Err())
	assert.Equal(t, []string{"enter"}, n.take())
	require.NoError(t, d.Event(t.Context(), "close"))
	assert.Equal(t, []string{"closed -open-> open", "open -close-> closed"}, stored(t, s))
}
