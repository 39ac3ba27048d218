package shredding

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
)

// countedStore is a key store that counts its reads, and can fail them.
type countedStore struct {
	keystore.Store
	gets atomic.Int64
	down atomic.Bool
}

func (s *countedStore) Get(ctx context.Context, name string) ([]byte, error) {
	s.gets.Add(1)
	if s.down.Load() {
		return nil, errors.New("no connection")
	}
	return s.Store.Get(ctx, name)
}

// copied is an Engine that has just started, and a record from a copy of one of its machines.
type copied struct {
	crowded
	inner   *faulty.Engine
	store   *countedStore
	machine string
	event   []byte
}

func newCopied(t *testing.T) *copied {
	c := &copied{inner: faulty.New(faulty.Fault{}), store: &countedStore{Store: keystore.Dir(t.TempDir())}, machine: record.MachineKey("game", "g")}
	c.t = t
	c.restart()
	c.create()
	s, err := c.Secret(t.Context(), c.machine)
	require.NoError(t, err)
	c.event = s.SealEvent(c.machine, 1, []byte("private"))
	c.restart()
	return c
}

func (c *copied) restart() {
	c.Engine = New(c.inner, c.store, false)
	c.MakeErasable("game")
}

func (c *copied) create() {
	require.NoError(c.t, c.MakeKey(c.t.Context(), c.machine, true))
	c.append(c.machine, 1)
}

// remove removes the machine, but not its key.
func (c *copied) remove() {
	out := make([]engine.Result, 1)
	require.NoError(c.t, c.Commit(c.t.Context(), []engine.Step{{Writes: []engine.Write{{Machine: c.machine, Expect: 1, Purge: true}}}}, out))
	require.NoError(c.t, out[0].Err)
}

func (c *copied) read() error {
	_, err := c.OpenEvent(c.t.Context(), c.machine, 1, c.event)
	return err
}

func TestCopy_ReadsOfTheKeyStore(t *testing.T) {
	const records = 5
	for name, tc := range map[string]struct {
		prepare func(c *copied)
		gets    int64
		err     error
	}{
		"current machine": {func(*copied) {}, 1, nil},
		"absent machine":  {(*copied).remove, 1, nil},
		"earlier machine": {func(c *copied) { c.remove(); c.create(); c.restart() }, 1, nil},
		"corrupt head": {func(c *copied) {
			c.inner.Inject(faulty.CorruptHeads(func(string) error { return errors.New("bad checksum") }))
		}, 1, nil},
		"during a purge": {func(c *copied) { require.NoError(c.t, c.DeleteKey(c.t.Context(), c.machine)) }, 2 * records, nil},
		"outage":         {func(c *copied) { c.store.down.Store(true) }, records, keystore.ErrNoKey},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCopied(t)
			tc.prepare(c)
			c.store.gets.Store(0)
			for range records {
				require.ErrorIs(t, c.read(), tc.err)
			}
			assert.LessOrEqual(t, c.store.gets.Load(), tc.gets)
		})
	}
}

func TestCopy_KeyServesItsMachineUntilPurged(t *testing.T) {
	c := newCopied(t)
	require.NoError(t, c.read())
	c.append(c.machine, 2)
	require.NoError(t, c.DeleteKey(t.Context(), c.machine))
	assert.EqualValues(t, 1, c.store.gets.Load())
	c.keys.endPurge(c.machine)
	assert.ErrorIs(t, c.read(), keystore.ErrNoKey)
}

func TestCopy_KeySealsNoOtherMachine(t *testing.T) {
	c := newCopied(t)
	earlier := c.storedKey(c.machine)
	c.remove()
	require.NoError(t, c.read())
	c.create()
	own := c.storedKey(c.machine)
	assert.NotEqual(t, earlier, own)

	c.restart()
	require.NoError(t, c.read())
	c.append(c.machine, 2)
	assert.Equal(t, own, c.storedKey(c.machine))
}
