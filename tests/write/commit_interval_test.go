package write_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// flakyKeys is a key store that rejects new keys while down is set.
type flakyKeys struct {
	keystore.Store
	down atomic.Bool
}

func (k *flakyKeys) Put(ctx context.Context, name string, key []byte) error {
	if k.down.Load() {
		return faulty.ErrDisk
	}
	return k.Store.Put(ctx, name, key)
}

// TestCommit_IntervalSnapshotIsRetried checks that under SnapshotOnly, the writes of Go do not stay
// in memory indefinitely if their snapshot cannot be queued at first.
func TestCommit_IntervalSnapshotIsRetried(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		const every = time.Minute
		keys, k := &flakyKeys{Store: keystore.Dir(t.TempDir())}, tally.SnapshotOnly(every)
		k.Erasable = true
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{KeyStore: keys}, k)
		keys.down.Store(true)
		ack := s.Go(ctx, "g", tally.Added{N: 1})
		time.Sleep(2*every + time.Second)
		require.Zero(t, s.DB().Stats().Groups)

		keys.down.Store(false)
		time.Sleep(every)
		synctest.Wait()
		require.NotZero(t, s.DB().Stats().Groups, "the write is still only in memory")
		assert.NoError(t, ack.Err())
	})
}
