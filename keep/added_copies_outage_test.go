package keep_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
)

// Whichever read an outage interrupts, the search for copies is not skipped.
func TestAddedExternal_OutageSkipsNoGame(t *testing.T) {
	type clan struct{ Name string }
	type game struct{ Clan *clan }
	for _, method := range []string{"Scan", "Load"} {
		t.Run(method, func(t *testing.T) {
			disk := faulty.New(faulty.KeepOpen())
			k := keep.Kind[game]{Name: "game", External: map[string]any{"first": &clan{"red"}}}
			db := open(t, savepoint.Memory, &savepoint.Options{Engine: disk})
			save(t, register(t, db, k), "open", &game{&clan{"blue"}})
			require.NoError(t, db.Close())

			k.External["second"] = &clan{"blue"}
			db = open(t, savepoint.Memory, &savepoint.Options{Engine: disk})
			end := disk.Inject(faulty.Fault{Before: func(c faulty.Call) error {
				if c.Method == method {
					return engine.ErrUnavailable
				}
				return nil
			}})
			_, err := keep.Register(db, k)
			require.ErrorIs(t, err, savepoint.ErrUnavailable)
			end()
			_, err = keep.Register(db, k)
			require.ErrorContains(t, err, `own copies of "second"`)
		})
	}
}

// patchyKeys is a key store whose reads can fail.
type patchyKeys struct {
	keystore.Store
	down atomic.Bool
}

func (k *patchyKeys) Get(ctx context.Context, name string) ([]byte, error) {
	if k.down.Load() {
		return nil, errors.New("the key store is down")
	}
	return k.Store.Get(ctx, name)
}

// An outage of the key store hides all erasable games. It stops only a start that has to search them.
func TestAddedExternal_KeyStoreOutageSkipsNoGame(t *testing.T) {
	type clan struct{ Name string }
	type game struct{ Clan *clan }
	keys := &patchyKeys{Store: keystore.Dir(t.TempDir())}
	o := &savepoint.Options{Engine: faulty.New(faulty.KeepOpen()), KeyStore: keys}
	k := keep.Kind[game]{Name: "game", Erasable: true, External: map[string]any{"first": &clan{"red"}}}
	db := open(t, savepoint.Memory, o)
	save(t, register(t, db, k), "open", &game{&clan{"blue"}})
	require.NoError(t, db.Close())
	start := func(down bool) error {
		db := open(t, savepoint.Memory, o)
		keys.down.Store(down)
		_, err := keep.Register(db, k)
		keys.down.Store(false)
		require.NoError(t, db.Close())
		return err
	}
	require.NoError(t, start(true))
	k.External["second"] = &clan{"blue"}
	require.ErrorContains(t, start(true), "the key store is down")
	require.ErrorContains(t, start(false), `own copies of "second"`)
}
