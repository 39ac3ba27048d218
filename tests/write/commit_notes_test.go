//go:build linux

package write_test

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/tests/internal/counter"
)

// A note has to wait for a running checkpoint, but commits must not wait with it.
func TestNote_DoesNotDelayCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, err := bolt.Open(filepath.Join(t.TempDir(), "games.db"), nil)
		require.NoError(t, err)
		db, err := savepoint.Open("", &savepoint.Options{Engine: e})
		require.NoError(t, err)
		defer db.Close()
		register := func(name string) (*savepoint.Store[counter.State], error) {
			return savepoint.Register(db, savepoint.Kind[counter.State]{Name: name, Events: savepoint.Events[counter.State]{"counted": counter.Counted{By: 1}}, Unrecorded: true})
		}
		store, err := register("first")
		require.NoError(t, err)
		_, err = store.Append(t.Context(), "a", counter.Counted{By: 1})
		require.NoError(t, err)

		endCheckpoint, noted := boltbridge.HoldCheckpoint(e), make(chan error, 1)
		go func() {
			_, err := register("second") // This stores a note.
			noted <- err
		}()
		synctest.Wait()
		assert.Empty(t, noted)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = store.Append(ctx, "a", counter.Counted{By: 1})
		assert.NoError(t, err)
		endCheckpoint()
		require.NoError(t, <-noted)
	})
}
