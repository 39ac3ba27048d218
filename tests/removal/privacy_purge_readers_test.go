package removal_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// afterDelete is a key store that calls a function when it has deleted a key.
type afterDelete struct {
	keystore.Store
	fn func()
}

func (a *afterDelete) Delete(ctx context.Context, name string) error {
	defer a.fn()
	return a.Store.Delete(ctx, name)
}

// TestErasable_ReadDuringPurge reads a game after Purge has deleted its key, and before the game is
// removed. That works even if reads of other games have pushed the key out of the cache.
func TestErasable_ReadDuringPurge(t *testing.T) {
	if os.Getenv(threshold.Variable) == "" { // The cache's size is fixed when a process starts.
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), threshold.Variable+"=erasure.mostKeys=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	ctx, others := t.Context(), []string{"b", "c", "d"}
	e, keys := faulty.New(faulty.Fault{}), &afterDelete{Store: keystore.Dir(t.TempDir())}
	_, s := ledger.Reopen(t, "", ledger.Erasable(), &savepoint.Options{Engine: e, KeyStore: keys})
	for _, id := range append(others, "purged") {
		ledger.Write(t, s, id, 1, 3)
	}

	stopEvicting := e.Inject(faulty.AfterLoad(func(machine string, _ engine.LoadRange) {
		if !strings.HasSuffix(machine, "purged") {
			return
		}
		var reader sync.WaitGroup // The goroutine of Purge must not call the database.
		reader.Go(func() {
			for _, id := range others {
				assert.Empty(t, ledger.History(t, s, id, savepoint.EventRange{}).Errs)
			}
		})
		reader.Wait()
	}))
	read := false
	keys.fn = func() {
		stopEvicting()
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		assert.NoError(t, err)
		assert.Empty(t, rep.Failed, "Migrate")
		assert.NoError(t, dbtest.FirstError(s.List(ctx, savepoint.ListOptions{})), "List")
		read = true
	}
	require.NoError(t, s.Purge(ctx, "purged"))
	require.True(t, read)
	_, err := s.Load(ctx, "purged")
	assert.ErrorIs(t, err, savepoint.ErrNotFound)
}
