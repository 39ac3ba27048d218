package stateless_test

import (
	"context"
	"path/filepath"
	"sync"
	"testing"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
	"github.com/liap-tui/savepoint/savepointtest"
)

// open opens a database and registers a kind whose machines start in "A". All machines are verified
// at the end of the test.
func open(t testing.TB, path string, o *savepoint.Options) *stateless.Store {
	t.Helper()
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	s, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, "A")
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

func inMemory(t testing.TB) *stateless.Store { return open(t, savepoint.Memory, nil) }

func inFile(t testing.TB) *stateless.Store {
	return open(t, filepath.Join(t.TempDir(), "calls.db"), nil)
}

// withFaults opens a database in which the test can make commits fail. It is not verified, and
// errors from Close are ignored.
func withFaults(t testing.TB) (*stateless.Store, *savepointtest.Faults) {
	t.Helper()
	f := savepointtest.NewFaults(nil)
	return reopen(t, f), f
}

// reopen opens another database on the same Faults, as after a crash.
func reopen(t testing.TB, f *savepointtest.Faults) *stateless.Store {
	t.Helper()
	db, err := savepoint.Open("faults", &savepoint.Options{Engine: f, NoVerify: true, NoRecoverAll: true})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, "A")
	require.NoError(t, err)
	return s
}

// stored returns the durable transitions in a machine's log as "A -x-> B", oldest first.
func stored(t testing.TB, s *stateless.Store, id string) []string {
	t.Helper()
	all := []string{}
	_, err := s.Load(context.Background(), id)
	if err != nil {
		assert.ErrorIs(t, err, savepoint.ErrNotFound)
		return all
	}
	for r, err := range s.Events(context.Background(), id, savepoint.EventRange{}) {
		require.NoError(t, err)
		f, ok := r.Event.(stateless.Fired)
		require.True(t, ok, "%T", r.Event)
		assert.Equal(t, r.To, f.To)
		all = append(all, r.From+" -"+f.Trigger+"-> "+f.To)
	}
	return all
}

// notes records which actions have run.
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

// action returns an action that adds text to the list.
func (n *notes) action(text string) lib.ActionFunc {
	return func(context.Context, ...any) error {
		n.add(text)
		return nil
	}
}

// machine is what a StateMachine and a Machine have in common.
type machine interface {
	Configure(state lib.State) *lib.StateConfiguration
	FireCtx(ctx context.Context, trigger lib.Trigger, args ...any) error
	State(ctx context.Context) (lib.State, error)
}
