package shredding

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
)

// A crowded is an Engine whose cache holds two keys.
type crowded struct {
	*Engine
	t      *testing.T
	others int
}

func newCrowded(t *testing.T) *crowded {
	normal := mostKeys
	t.Cleanup(func() { mostKeys = normal })
	mostKeys = 1
	c := &crowded{Engine: New(faulty.New(faulty.Fault{}), keystore.Dir(t.TempDir()), false), t: t}
	c.MakeErasable("game")
	c.MakeErasable("other")
	return c
}

// append stores the record with the given seq.
func (c *crowded) append(machine string, seq uint64) {
	c.t.Helper()
	w := engine.Write{Machine: machine, Expect: seq - 1, Seq: seq, Events: []engine.Event{{Bytes: []byte("private")}}}
	w.Head = (&record.Head{}).Append(nil, machine)
	out := make([]engine.Result, 1)
	require.NoError(c.t, c.Commit(c.t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
	require.NoError(c.t, out[0].Err)
}

// evict creates enough other machines to replace everything in the cache.
func (c *crowded) evict() {
	for range 3 {
		c.others++
		machine := record.MachineKey("other", fmt.Sprint(c.others))
		require.NoError(c.t, c.MakeKey(c.t.Context(), machine, true))
		c.append(machine, 1)
	}
}

// storedKey returns the ID of the key with which a machine's head is encrypted.
func (c *crowded) storedKey(machine string) record.SecretID {
	c.t.Helper()
	head, err := c.Inner().Load(c.t.Context(), machine, engine.LoadRange{}, nil)
	require.NoError(c.t, err)
	id, encrypted := record.SecretOfHead(head.Bytes)
	require.True(c.t, encrypted, "the head is not encrypted")
	return id
}

func TestEviction_NewKey(t *testing.T) {
	c, machine := newCrowded(t), record.MachineKey("game", "g")
	require.NoError(t, c.MakeKey(t.Context(), machine, true))
	c.evict()
	c.append(machine, 1)
	c.storedKey(machine)
	assert.Empty(t, c.keys.unstored, "stored keys can be evicted")
}

func TestEviction_NoLongerErasable(t *testing.T) {
	c, machine := newCrowded(t), record.MachineKey("game", "g")
	require.NoError(t, c.MakeKey(t.Context(), machine, true))
	c.append(machine, 1)
	first := c.storedKey(machine)
	c.kinds.Delete("game")
	c.evict()
	c.append(machine, 2)
	assert.Equal(t, first, c.storedKey(machine))
}

func TestEviction_Secret(t *testing.T) {
	c, machine := newCrowded(t), record.MachineKey("game", "g")
	require.NoError(t, c.MakeKey(t.Context(), machine, true))
	c.append(machine, 1)
	plain := record.MachineKey("plain", "p")
	c.append(plain, 1)
	c.evict()

	s, err := c.Secret(t.Context(), machine)
	require.NoError(t, err)
	require.NotNil(t, s)
	assert.Equal(t, c.storedKey(machine), s.ID())

	s, err = c.Secret(t.Context(), plain)
	require.NoError(t, err)
	assert.Nil(t, s)

	_, err = c.Secret(t.Context(), record.MachineKey("game", "purged"))
	assert.ErrorIs(t, err, keystore.ErrNoKey)
}

// A reader has seen an unencrypted head. Before it notes that, the machine gets a key, which is
// evicted.
func TestEviction_EncryptedDuringARead(t *testing.T) {
	c, machine := newCrowded(t), record.MachineKey("plain", "p")
	c.append(machine, 1)
	c.evict()
	var heal func()
	heal = c.Inner().(*faulty.Engine).Inject(faulty.AfterLoad(func(string, engine.LoadRange) {
		heal()
		c.MakeErasable("plain")
		require.NoError(t, c.MakeKey(t.Context(), machine, false))
		c.append(machine, 2)
		c.evict()
	}))
	_, err := c.secret(t.Context(), machine)
	require.NoError(t, err)
	first := c.storedKey(machine)

	require.NoError(t, c.MakeKey(t.Context(), machine, false))
	c.append(machine, 3)
	assert.Equal(t, first, c.storedKey(machine), "the machine has a second key")
}

// beforeLoad is an engine that calls a function before its next Load.
type beforeLoad struct {
	engine.Engine
	fn func()
}

func (e *beforeLoad) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	if before := e.fn; before != nil {
		e.fn = nil
		before()
	}
	return e.Engine.Load(ctx, machine, want, fn)
}

// A machine gets its first key after a Load has found it unencrypted.
func TestEviction_FirstKeyDuringALoad(t *testing.T) {
	for to := uint64(1); to <= 2; to++ { // With 1, only the head is encrypted.
		c, machine := newCrowded(t), record.MachineKey("plain", "p")
		c.append(machine, 1)
		_, err := c.Load(t.Context(), machine, engine.LoadRange{}, nil)
		require.NoError(t, err)
		c.Engine.Engine = &beforeLoad{c.Inner(), func() {
			require.NoError(t, c.MakeKey(t.Context(), machine, false))
			c.append(machine, 2)
			c.evict()
		}}
		var read uint64
		_, err = c.Load(t.Context(), machine, engine.LoadRange{Events: true, To: to}, func(it engine.Item) error {
			read++
			assert.Equal(t, "private", string(it.Bytes))
			return it.Err
		})
		require.NoError(t, err)
		assert.Equal(t, to, read)
	}
}
