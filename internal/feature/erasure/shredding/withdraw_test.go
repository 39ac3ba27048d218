package shredding

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
)

// hookedStore is a key store with faults.
type hookedStore struct {
	keystore.Store
	getErr    error  // fails each Get, unless it is nil
	beforePut func() // may be nil
}

func (s *hookedStore) Get(ctx context.Context, name string) ([]byte, error) {
	if s.getErr != nil {
		return nil, s.getErr
	}
	return s.Store.Get(ctx, name)
}

func (s *hookedStore) Put(ctx context.Context, name string, key []byte) error {
	if s.beforePut != nil {
		s.beforePut()
	}
	return s.Store.Put(ctx, name, key)
}

// expired is an Engine with one encrypted machine, which is about to be purged.
type expired struct {
	*Engine
	store   *hookedStore
	machine string
	head    engine.Head
	key     string // its name in the store
}

func newExpired(t *testing.T) *expired {
	x := &expired{store: &hookedStore{Store: keystore.Dir(t.TempDir())}, machine: record.MachineKey("game", "g")}
	x.Engine = New(faulty.New(), x.store, false)
	x.MakeErasable("game")
	require.NoError(t, x.MakeKey(t.Context(), x.machine, true))
	c := crowded{Engine: x.Engine, t: t}
	c.append(x.machine, 1)
	x.key = NameOf(x.machine, c.storedKey(x.machine))
	var err error
	x.head, err = x.Load(t.Context(), x.machine, engine.LoadRange{}, nil)
	require.NoError(t, err)
	return x
}

// TestWithdrawKey_KeepsAKeyThatItCannotRead checks that a key is not deleted without a copy to put
// back. A move that then forestalled the purge would leave a game that nobody can read.
func TestWithdrawKey_KeepsAKeyThatItCannotRead(t *testing.T) {
	x := newExpired(t)
	x.store.getErr = faulty.ErrDisk
	_, err := x.WithdrawKey(t.Context(), x.machine, &x.head)
	assert.ErrorIs(t, err, faulty.ErrDisk)
	_, err = x.store.Store.Get(t.Context(), x.key)
	assert.NoError(t, err)
}

// TestWithdrawKey_PutBackYieldsToAPurge lets another process purge the machine while its key is
// being put back. The key must not survive, or the game would stay readable in every backup.
func TestWithdrawKey_PutBackYieldsToAPurge(t *testing.T) {
	x := newExpired(t)
	putBack, err := x.WithdrawKey(t.Context(), x.machine, &x.head)
	require.NoError(t, err)
	out := make([]engine.Result, 1)
	x.store.beforePut = func() {
		purge := engine.Write{Machine: x.machine, Expect: 1, Purge: true}
		assert.NoError(t, x.Inner().Commit(t.Context(), []engine.Step{{Writes: []engine.Write{purge}}}, out))
	}
	require.NoError(t, putBack())
	require.NoError(t, out[0].Err)
	_, err = x.store.Get(t.Context(), x.key)
	assert.ErrorIs(t, err, fs.ErrNotExist)
}
