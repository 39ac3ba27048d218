package looplab_test

import (
	"context"
	"path/filepath"
	"sync"
	"testing"

	"github.com/looplab/fsm"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/looplab"
	"github.com/liap-tui/savepoint/savepointtest"
)

// open opens a database and registers a kind whose machines start in "closed". All machines are
// verified at the end of the test.
func open(t testing.TB, path string, o *savepoint.Options) *looplab.Store {
	t.Helper()
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	s, err := looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door"}, "closed")
	require.NoError(t, err)
	t.Cleanup(func() {
		for h, err := range s.List(context.Background(), savepoint.ListOptions{}) {
			if assert.NoError(t, err) {
				r, err := s.Verify(context.Background(), h.ID)
				assert.NoError(t, err)
				assert.Empty(t, r.Divergences)
			}
		}
		assert.NoError(t, db.Close())
	})
	return s
}

func inMemory(t testing.TB) *looplab.Store { return open(t, savepoint.Memory, nil) }

func inFile(t testing.TB) *looplab.Store {
	return open(t, filepath.Join(t.TempDir(), "doors.db"), nil)
}

// withFaults opens a database in which the test can make commits fail. It is not verified, and
// errors from Close are ignored.
func withFaults(t testing.TB) (*looplab.Store, *savepointtest.Faults) {
	t.Helper()
	f := savepointtest.NewFaults(nil)
	return reopen(t, f), f
}

// reopen opens another database on the same Faults, as after a crash.
func reopen(t testing.TB, f *savepointtest.Faults) *looplab.Store {
	t.Helper()
	db, err := savepoint.Open("faults", &savepoint.Options{Engine: f, NoVerify: true, NoRecoverAll: true})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := looplab.Register(db, savepoint.Kind[looplab.State]{Name: "door"}, "closed")
	require.NoError(t, err)
	return s
}

// doorEvents are the events of a door: open, close and knock.
var doorEvents = fsm.Events{
	{Name: "open", Src: []string{"closed"}, Dst: "open"},
	{Name: "close", Src: []string{"open"}, Dst: "closed"},
	{Name: "knock", Src: []string{"open", "closed"}, Dst: "closed"},
}

// door returns the machine d-1.
func door(t testing.TB, s *looplab.Store, callbacks fsm.Callbacks, metadata ...string) *looplab.FSM {
	t.Helper()
	f, err := s.FSM(context.Background(), "d-1", doorEvents, callbacks, metadata...)
	require.NoError(t, err)
	return f
}

// stored returns the durable log of the machine d-1, oldest first. A transition appears as "closed
// -open-> open", and a change of metadata alone as "noted".
func stored(t testing.TB, s *looplab.Store) []string {
	t.Helper()
	all := []string{}
	_, err := s.Load(context.Background(), "d-1")
	if err != nil {
		assert.ErrorIs(t, err, savepoint.ErrNotFound)
		return all
	}
	for r, err := range s.Events(context.Background(), "d-1", savepoint.EventRange{}) {
		require.NoError(t, err)
		f, ok := r.Event.(looplab.Fired)
		if !ok {
			all = append(all, r.Name)
			continue
		}
		assert.Equal(t, r.To, f.To)
		all = append(all, r.From+" -"+f.Event+"-> "+f.To)
	}
	return all
}

// notes records which callbacks have run.
type notes struct {
	mu  sync.Mutex
	all []string
}

func (n *notes) add(text string) {
	n.mu.Lock()
	n.all = append(n.all, text)
	n.mu.Unlock()
}

// take returns the list and empties it.
func (n *notes) take() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.all
	n.all = nil
	return all
}

// callback returns a callback that adds text to the list.
func (n *notes) callback(text string) fsm.Callback {
	return func(context.Context, *fsm.Event) { n.add(text) }
}
