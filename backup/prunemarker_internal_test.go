package backup

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// A tappedTarget calls before ahead of each listing and write. A write proceeds even if canceled.
type tappedTarget struct {
	Target
	before func(call string) error
}

func (t tappedTarget) Put(ctx context.Context, name string, b []byte) error {
	if err := t.before("put " + name); err != nil {
		return err
	}
	return t.Target.Put(context.WithoutCancel(ctx), name, b)
}

func (t tappedTarget) Delete(ctx context.Context, name string) error {
	if err := t.before("delete " + name); err != nil {
		return err
	}
	return t.Target.Delete(context.WithoutCancel(ctx), name)
}

func (t tappedTarget) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	if err := t.before("list " + prefix); err != nil {
		return nil, "", err
	}
	return t.Target.ListPage(ctx, prefix, token)
}

func TestPrune_ConcurrentCopy(t *testing.T) {
	for name, c := range map[string]struct {
		slow, unused string
		delay, limit time.Duration
		waits        bool
	}{
		"before the marker":  {"put pruning/", "a store", time.Second, time.Hour, false},
		"during the deletes": {"delete chunks/", "a store", time.Second, time.Hour, true},
		"late deletes":       {"delete chunks/", "a store", 5 * time.Minute, time.Second, true},
		"other chunks":       {"delete chunks/", "another", 5 * time.Minute, time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				target := &fakestore.Memory{}
				require.NoError(t, target.Put(t.Context(), continuous.ChunkName(sha256.Sum256([]byte(c.unused))), []byte(c.unused)))
				ctx, cancel := context.WithTimeout(t.Context(), c.limit)
				defer cancel()
				go func() {
					_, err := Prune(ctx, tappedTarget{target, func(call string) error {
						if strings.HasPrefix(call, c.slow) {
							time.Sleep(c.delay)
						}
						return nil
					}}, 1, 0)
					assert.Equal(t, c.limit < c.delay, err != nil, "%v", err)
				}()
				synctest.Wait()
				b := newService(filepath.Join(dir, "game.db"), Options{Target: target}, nil)
				began := time.Now()
				b.writer.g = continuous.Generation{Name: continuous.GenerationName(1, 1), Number: 1, Opening: 1}
				copies := newCopier(b, copiesUpTo(5), dir, 0)
				require.NoError(t, copies.make(t.Context()))
				assert.Equal(t, c.waits, time.Since(began) >= c.delay)

				time.Sleep(pruningFor)
				_, err := Prune(t.Context(), target, 1, 0)
				require.NoError(t, err)
				assert.Equal(t, 1, target.Count(continuous.ChunkName(copies.latest.chunks[0])))
				assert.Zero(t, target.Count(continuous.PruningIn))
			})
		})
	}
}

// A stuckTarget answers no Delete before a given time.
type stuckTarget struct {
	Target
	until time.Time
}

func (s stuckTarget) Delete(ctx context.Context, name string) error {
	select {
	case <-time.After(time.Until(s.until)):
		return s.Target.Delete(ctx, name)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestPrune_RepeatedDeletesLeaveNoMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		require.NoError(t, target.Put(t.Context(), continuous.ChunkName([sha256.Size]byte{}), []byte("x")))
		_, err := Prune(t.Context(), stuckTarget{target, time.Now().Add(30 * time.Second)}, 1, 0)
		require.NoError(t, err)
		assert.Zero(t, target.Count(""))
	})
}

// Close cancels a prune. Its marker must stay only if a delete may yet take effect.
func TestPrune_Canceled(t *testing.T) {
	for answerAfter, markers := range map[time.Duration]int{settleFor / 2: 0, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			const chunks = 200
			target := &fakestore.Memory{}
			for i := range chunks {
				require.NoError(t, target.Put(t.Context(), continuous.ChunkName([sha256.Size]byte{byte(i)}), []byte("x")))
			}
			ctx, cancel := context.WithCancel(t.Context())
			began := time.Now()
			time.AfterFunc(time.Millisecond, cancel)
			_, err := Prune(ctx, stuckTarget{target, began.Add(answerAfter)}, 1, 0)
			require.ErrorIs(t, err, context.Canceled)
			assert.LessOrEqual(t, time.Since(began), settleFor+time.Millisecond)
			assert.Equal(t, markers, target.Count(continuous.PruningIn))
			assert.GreaterOrEqual(t, target.Count(continuous.ChunksIn), chunks-continuous.Concurrency, "no further delete is sent")
		})
	}
}

func TestPrune_SlowTargetThatDeniesMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		for i := range 3000 { // more than fit into deleteFor
			require.NoError(t, target.Put(t.Context(), continuous.ChunkName([sha256.Size]byte{byte(i), byte(i >> 8)}), []byte("x")))
		}
		_, err := Prune(t.Context(), tappedTarget{target, func(call string) error {
			if strings.Contains(call, continuous.PruningIn) {
				return fs.ErrPermission
			}
			time.Sleep(time.Second)
			return nil
		}}, 1, 0)
		require.NoError(t, err)
		assert.Zero(t, target.Count(continuous.ChunksIn))
	})
}

// A policy may allow listing the whole bucket, but deleting only in the older directories.
func TestPrune_OthersObjectsAmongMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		expired := pruningName(time.Now().Add(-time.Hour), 1)
		for _, name := range []string{expired, continuous.PruningIn + "roses.txt", continuous.ChunkName([sha256.Size]byte{})} {
			require.NoError(t, target.Put(t.Context(), name, []byte("x")))
		}
		_, err := Prune(t.Context(), tappedTarget{target, func(call string) error {
			if call == "delete "+expired {
				return fs.ErrPermission
			}
			return nil
		}}, 1, 0)
		require.NoError(t, err)
		assert.Zero(t, target.Count(continuous.ChunksIn))
		assert.Equal(t, 2, target.Count(continuous.PruningIn))
	})
}

// A distantTarget takes a while for each delete, and drops one that is canceled before then.
type distantTarget struct {
	Target
	latency time.Duration
}

func (t distantTarget) Delete(ctx context.Context, name string) error {
	select {
	case <-time.After(t.latency):
		return t.Target.Delete(ctx, name)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A round that runs out of time still waits for its last deletes, and then removes its marker.
func TestPrune_SeveralRoundsOnADistantTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		for i := range 1500 {
			require.NoError(t, target.Put(t.Context(), continuous.ChunkName([sha256.Size]byte{byte(i), byte(i >> 8)}), []byte("x")))
		}
		began := time.Now()
		_, err := Prune(t.Context(), distantTarget{target, 3 * settleFor * 9 / 10}, 1, 0)
		require.NoError(t, err)
		require.Greater(t, time.Since(began), deleteFor)
		assert.Zero(t, target.Count(continuous.ChunksIn))
		assert.Zero(t, target.Count(continuous.PruningIn))
	})
}
