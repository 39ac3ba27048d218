package continuous_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// lateTarget holds back the first Put whose name contains a text, and stores the object some time
// after the call has been canceled.
type lateTarget struct {
	backup.Target
	text          string
	delay         time.Duration
	held, arrived atomic.Bool
}

func (l *lateTarget) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, l.text) && !l.held.Swap(true) {
		<-ctx.Done()
		time.Sleep(l.delay)
		defer l.arrived.Store(true)
	}
	return l.Target.Put(context.WithoutCancel(ctx), name, data)
}

// interrupt closes a database while the target holds back its Put, and returns the games.
func (l *lateTarget) interrupt(t *testing.T, path string) any {
	g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: l}})
	require.Eventually(t, l.held.Load, time.Second, time.Millisecond)
	g.play(t, 3)
	want := g.contents(t)
	require.NoError(t, g.db.Close())
	return want
}

// Close cancels a full copy and makes another. The first one's manifest may still arrive, even
// after a restart and a prune.
func TestClose_LateManifest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &lateTarget{Target: &fakestore.Memory{}, text: "/copies/", delay: time.Minute}
		path := filepath.Join(t.TempDir(), "games.db")
		want := target.interrupt(t, path)
		g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target}})
		time.Sleep(time.Second)
		require.NoError(t, g.db.Close())
		_, err := backup.Prune(t.Context(), target, 3, time.Hour)
		require.NoError(t, err)
		require.Eventually(t, target.arrived.Load, time.Hour, time.Second)

		found, err := backup.Check(t.Context(), target)
		require.NoError(t, err)
		assert.Empty(t, found.Problems)
		restored, _ := restore(t, target, backup.Moment{})
		assert.Equal(t, want, contents(t, restored))

		time.Sleep(10 * time.Minute)
		pruned, err := backup.Prune(t.Context(), target, 1, 0)
		require.NoError(t, err)
		assert.False(t, pruned.Busy, "the protection ends")
	})
}

// A write to a directory cannot be canceled. It must not overtake the writes that follow it.
func TestClose_AwaitsCanceledWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		objects := &fakestore.Memory{}
		target := &lateTarget{Target: objects, text: "busy/", delay: 200 * time.Millisecond}
		target.interrupt(t, filepath.Join(t.TempDir(), "games.db"))
		assert.True(t, target.arrived.Load())
		time.Sleep(time.Second)
		assert.Zero(t, objects.Count("busy/"))
	})
}
