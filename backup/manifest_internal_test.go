package backup

import (
	"context"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// manifestsIn is the part of an object's name that marks it as the manifest of a full copy.
const manifestsIn = "/copies/"

// copierUpTo returns a copier whose full copies have one chunk, and end at the given change.
func copierUpTo(t *testing.T, to Target, change uint64) *copier {
	b := newService("game.db", Options{Target: to}, nil)
	b.writer.g = continuous.Generation{Name: continuous.GenerationName(1, 1), Number: 1, Opening: 1}
	return newCopier(b, copiesUpTo(change), t.TempDir(), 0)
}

// forgetfulBucket acknowledges chunks without storing them.
type forgetfulBucket struct{ *fakestore.Bucket }

func (b forgetfulBucket) Put(ctx context.Context, name string, data []byte) error {
	if strings.HasPrefix(name, continuous.ChunksIn) {
		return nil
	}
	return b.Bucket.Put(ctx, name, data)
}

// TestManifest_NeedsItsChunks checks that a full copy is not completed if the target has lost one
// of its chunks. It could not be restored, and yet would displace the copies that can.
func TestManifest_NeedsItsChunks(t *testing.T) {
	bucket := &fakestore.Bucket{}
	err := copierUpTo(t, forgetfulBucket{bucket}, 5).make(t.Context())
	assert.ErrorIs(t, err, engine.ErrCorrupt)
	assert.Empty(t, bucket.Names(manifestsIn))
}

// TestManifest_WaitsForTheLog checks that a full copy is completed only once the log has reached
// it. Otherwise losing the host would leave points before the copy that cannot be restored.
func TestManifest_WaitsForTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &fakestore.Bucket{}
		c := copierUpTo(t, bucket, 5)
		c.backup.Committed(engine.Change{Number: 5, Time: time.Now(), Bytes: []byte("a move")})
		made := make(chan error, 1)
		go func() { made <- c.make(t.Context()) }()
		time.Sleep(time.Second)
		assert.Empty(t, bucket.Names(manifestsIn), "the change is queued")

		segment := c.backup.take(5)
		time.Sleep(time.Second)
		assert.Empty(t, bucket.Names(manifestsIn), "the change is being uploaded")

		c.backup.noteStored(segment.size)
		require.NoError(t, <-made)
		assert.Len(t, bucket.Names(manifestsIn), 1)
	})
}

// TestManifest_UnreadableKeepsItsChunks checks that Prune removes no chunk while it cannot tell
// which ones a full copy needs.
func TestManifest_UnreadableKeepsItsChunks(t *testing.T) {
	bucket := &fakestore.Bucket{}
	require.NoError(t, copierUpTo(t, bucket, 5).make(t.Context()))
	require.NoError(t, bucket.Delete(t.Context(), busyName(1))) // as Close does
	chunks := bucket.Names(continuous.ChunksIn)
	require.NotEmpty(t, chunks)
	pruned, err := Prune(t.Context(), bucket, 1, 0)
	require.NoError(t, err)
	require.False(t, pruned.Busy)

	bucket.SetHook(func(_ context.Context, method, name string) error {
		if method == "GET" && strings.Contains(name, manifestsIn) {
			return fs.ErrPermission
		}
		return nil
	})
	pruned, err = Prune(t.Context(), bucket, 1, 0)
	require.NoError(t, err)
	assert.True(t, pruned.Busy)
	assert.Equal(t, chunks, bucket.Names(continuous.ChunksIn))
}
