package stateless_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/savepointtest"
)

// TestMachine_StoresBeforeEntryActions checks what is already durable when an entry action runs,
// for each way of entering a state.
func TestMachine_StoresBeforeEntryActions(t *testing.T) {
	for name, c := range map[string]struct {
		triggers []string
		want     []string
	}{
		"transition":                 {[]string{"go"}, []string{"A -go-> B"}},
		"reentry":                    {[]string{"go", "again"}, []string{"A -go-> B", "B -again-> B"}},
		"dynamic":                    {[]string{"dynamic"}, []string{"A -dynamic-> B"}},
		"initial transition":         {[]string{"super"}, []string{"A -super-> S", "S -super-> S1"}},
		"reentry of the superstate":  {[]string{"super", "reset"}, []string{"A -super-> S", "S -super-> S1", "S1 -reset-> S", "S -reset-> S1"}},
		"substate from the outside":  {[]string{"sub"}, []string{"A -sub-> S1"}},
		"substate to the superstate": {[]string{"sub", "up"}, []string{"A -sub-> S1", "S1 -up-> S", "S -up-> S1"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := inFile(t)
			m := s.Machine("c-1")
			var seen []string
			look := func(context.Context, ...any) error {
				seen = stored(t, s, "c-1")
				return nil
			}
			m.Configure("A").Permit("go", "B").Permit("super", "S").Permit("sub", "S1").
				PermitDynamic("dynamic", func(context.Context, ...any) (lib.State, error) { return "B", nil })
			m.Configure("B").OnEntry(look).PermitReentry("again")
			m.Configure("S").InitialTransition("S1").PermitReentry("reset")
			m.Configure("S1").SubstateOf("S").OnEntry(look).Permit("up", "S")
			for _, trigger := range c.triggers {
				require.NoError(t, m.Fire(trigger))
			}
			assert.Equal(t, c.want, seen)
			assert.Equal(t, c.want, stored(t, s, "c-1"))
		})
	}
}

// TestMachine_Crash exits a child process in an entry action, and checks the file that it leaves
// behind.
func TestMachine_Crash(t *testing.T) {
	const variable = "SAVEPOINT_TEST_CRASH"
	path := os.Getenv(variable)
	child := path != ""
	if !child {
		path = filepath.Join(t.TempDir(), "calls.db")
		cmd := exec.Command(os.Args[0], "-test.run=^TestMachine_Crash$")
		cmd.Env = append(os.Environ(), variable+"="+path)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit, "%s", out)
		require.Equal(t, 7, exit.ExitCode(), "%s", out)
	}
	s := open(t, path, nil)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	m.Configure("B").Permit("go", "C").OnEntry(func(context.Context, ...any) error {
		if child {
			os.Exit(7)
		}
		return errors.New("entered again")
	})
	if child {
		_ = m.Fire("go", "bob")
		return
	}
	assert.Equal(t, "B", m.MustState(), "the transition is stored, though its entry action has not ended")
	assert.False(t, s.DB().OpenReport().Clean)
	for r, err := range s.Events(t.Context(), "c-1", savepoint.EventRange{}) {
		require.NoError(t, err)
		assert.Equal(t, stateless.Fired{Trigger: "go", To: "B", Args: []any{"bob"}}, r.Event)
	}
	require.NoError(t, m.Fire("go"))
	assert.Equal(t, "C", m.MustState())
}

func TestMachine_ErrorOfStoring(t *testing.T) {
	for name, c := range map[string]struct {
		fault savepointtest.Fault
		want  error
		after string // the state stored in the file
		again bool   // the same process can continue
	}{
		"once":                 {savepointtest.FailOnce(1), savepointtest.ErrInjected, "A", true},
		"disk full":            {savepointtest.DiskFull(1, 1), savepoint.ErrDiskFull, "A", true},
		"disk failure":         {savepointtest.Fail(1), savepointtest.ErrInjected, "A", false},
		"in doubt, not stored": {savepointtest.InDoubt(1, false), savepoint.ErrInDoubt, "A", false},
		"in doubt, stored":     {savepointtest.InDoubt(1, true), savepoint.ErrInDoubt, "B", false},
	} {
		t.Run(name, func(t *testing.T) {
			s, faults := withFaults(t)
			var n notes
			m := s.Machine("c-1")
			m.Configure("A").OnExit(n.action("exit A")).Permit("go", "B")
			m.Configure("B").OnEntry(n.action("enter B"))
			faults.Inject(c.fault)
			err := m.Fire("go")
			assert.ErrorIs(t, err, c.want)
			assert.ErrorContains(t, err, `fire go at call "c-1"`)
			assert.Equal(t, []string{"exit A"}, n.take())
			faults.Heal()
			if c.again {
				assert.Equal(t, "A", m.MustState())
				require.NoError(t, m.Fire("go"))
				assert.Equal(t, []string{"exit A", "enter B"}, n.take())
				return
			}
			assert.Error(t, m.Fire("go"))
			assert.NotContains(t, n.take(), "enter B")
			assert.Equal(t, c.after, reopen(t, faults).Machine("c-1").MustState())
		})
	}
}

// TestMachine_ErrorOfStoringLater fails the commit of a reentry and of an initial transition.
func TestMachine_ErrorOfStoringLater(t *testing.T) {
	s, faults := withFaults(t)
	var n notes
	m := s.Machine("c-1")
	m.Configure("A").OnEntry(n.action("enter A")).PermitReentry("again").Permit("go", "B")
	m.Configure("B").OnEntry(n.action("enter B")).InitialTransition("B1")
	m.Configure("B1").SubstateOf("B").OnEntry(n.action("enter B1"))
	faults.Inject(savepointtest.FailOnce(1))
	assert.ErrorIs(t, m.Fire("again"), savepointtest.ErrInjected)
	assert.Empty(t, n.take())
	faults.Inject(savepointtest.FailOnce(2))
	assert.ErrorIs(t, m.Fire("go"), savepointtest.ErrInjected)
	assert.Equal(t, []string{"enter B"}, n.take())
	assert.Equal(t, "B", m.MustState())
}

func TestMachine_ErrorOfReading(t *testing.T) {
	db, err := savepoint.Open("unreadable", &savepoint.Options{Engine: faulty.New(faulty.FailLoads(engine.ErrUnavailable))})
	require.NoError(t, err)
	defer db.Close()
	s, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, "A")
	require.NoError(t, err)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	assert.ErrorIs(t, m.Fire("go"), savepoint.ErrUnavailable)
	_, err = m.State(t.Context())
	assert.ErrorIs(t, err, savepoint.ErrUnavailable)
}

func TestMachine_Closed(t *testing.T) {
	s := inMemory(t)
	m := s.Machine("c-1")
	m.Configure("A").Permit("go", "B")
	require.NoError(t, m.Fire("go"))
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	closed, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, "A")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	assert.ErrorIs(t, closed.Machine("c-1").Fire("go"), savepoint.ErrClosed)
}

func TestMachine_BadID(t *testing.T) {
	m := inMemory(t).Machine("")
	m.Configure("A").Permit("go", "B")
	assert.ErrorIs(t, m.Fire("go"), savepoint.ErrBadID)
}

// TestMachine_EndedContext cancels the context before the trigger is handled, in its exit action,
// and while the transition is being stored.
func TestMachine_EndedContext(t *testing.T) {
	var end func()
	s := reopen(t, savepointtest.NewFaults(faulty.New(faulty.BeforeCommit(func() { end() }))))
	m := s.Machine("c-1")
	var n notes
	m.Configure("A").Permit("go", "B").OnExit(func(_ context.Context, args ...any) error {
		n.add("exit A")
		if args[0] == "end" {
			end()
		}
		return nil
	})
	m.Configure("B").OnEntry(n.action("enter B"))

	ctx, cancel := context.WithCancel(t.Context())
	end = cancel
	assert.ErrorIs(t, m.FireCtx(ctx, "go", "end"), context.Canceled)
	assert.Equal(t, []string{"exit A"}, n.take())
	assert.ErrorIs(t, m.FireCtx(ctx, "go", "ended"), context.Canceled)
	assert.Empty(t, n.take())
	assert.Equal(t, "A", m.MustState())

	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	end = cancel
	require.NoError(t, m.FireCtx(ctx, "go", "go"))
	assert.Error(t, ctx.Err())
	assert.Equal(t, []string{"exit A", "enter B"}, n.take())
	assert.Equal(t, "B", m.MustState())
}
