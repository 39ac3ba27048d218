package shredding

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
)

// slowStore is a key store whose Get blocks until ctx is done.
type slowStore struct{ keystore.Store }

func (slowStore) Get(ctx context.Context, _ string) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// missingStore is a key store without any keys.
type missingStore struct{ keystore.Store }

func (missingStore) Get(context.Context, string) ([]byte, error) { return nil, fs.ErrNotExist }

// TestCommit_MissingKeys checks that only those steps of a group fail that need a key which the key
// store does not return. The entire group waits for the key store no longer than a single step
// would.
func TestCommit_MissingKeys(t *testing.T) {
	for name, store := range map[string]keystore.Store{"missing": missingStore{}, "slow": slowStore{}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var passed []engine.Step
				in := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error { // accepts all steps
					passed = append(passed, c.Steps...)
					for i := range c.Out {
						c.Out[i].Pos = []uint64{uint64(len(c.Steps[i].Writes[0].Machine))}
					}
					return nil
				}})
				e := New(in, store, false)
				e.MakeErasable("secret")
				write := func(kind, id string) engine.Step {
					return engine.Step{Writes: []engine.Write{{Machine: record.MachineKey(kind, id), Seq: 1, Events: []engine.Event{{Bytes: []byte("x")}}}}}
				}
				steps := []engine.Step{write("secret", "a"), write("open", "b"), write("secret", "c"), write("open", "longer")}
				out, began := make([]engine.Result, len(steps)), time.Now()
				require.NoError(t, e.Commit(t.Context(), steps, out))
				assert.LessOrEqual(t, time.Since(began), storeTime)
				assert.Equal(t, []engine.Step{steps[1], steps[3]}, passed)
				for i, r := range out {
					if i%2 == 1 {
						require.NoError(t, r.Err)
						assert.Equal(t, []uint64{uint64(len(steps[i].Writes[0].Machine))}, r.Pos)
						continue
					}
					require.ErrorIs(t, r.Err, keystore.ErrNoKey)
					assert.Contains(t, r.Err.Error(), "secret \""+string("a c"[i])+"\"")
				}
				require.NoError(t, e.Commit(t.Context(), steps[:1], out[:1]))
				require.True(t, errors.Is(out[0].Err, keystore.ErrNoKey))
				assert.Len(t, passed, 2)
			})
		})
	}
}

// A reader that finds a machine unencrypted must not discard the key that a write has just created.
func TestMakeKey_DuringARead(t *testing.T) {
	var during func() // runs in the middle of the next Load
	below := faulty.New(faulty.Fault{Load: func(faulty.Load) (engine.Head, error) {
		if fn := during; fn != nil {
			during = nil
			fn()
		}
		return engine.Head{Number: 1, Seq: 1}, nil // an unencrypted machine
	}})
	machine := record.MachineKey("game", "g")
	e := New(below, keystore.Dir(t.TempDir()), false)
	var first *record.Secret
	during = func() {
		require.NoError(t, e.MakeKey(t.Context(), machine, false))
		first, _ = e.keys.lookUp(machine)
	}
	_, err := e.Load(t.Context(), machine, engine.LoadRange{}, nil)
	require.NoError(t, err)

	require.NoError(t, e.MakeKey(t.Context(), machine, false))
	second, _ := e.keys.lookUp(machine)
	require.Equal(t, first.ID(), second.ID())
}
