package continuous_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// restarted returns a backup of three generations that share one full copy, and the names of the
// log segments that were stored after that copy.
func restarted(t *testing.T) (target *fakestore.Memory, needed []string) {
	target, path := &fakestore.Memory{}, filepath.Join(t.TempDir(), "game.db")
	var early []string
	for i := range 3 {
		g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target}})
		g.stored(t)
		if i == 0 {
			early = segmentNames(t, target)
		}
		for range 3 {
			g.play(t, 2)
			g.stored(t)
		}
		require.NoError(t, g.db.Close())
		time.Sleep(time.Second)
	}
	return target, slices.DeleteFunc(segmentNames(t, target), func(name string) bool { return slices.Contains(early, name) })
}

func segmentNames(t *testing.T, target backup.Target) []string {
	names, err := fakestore.List(t.Context(), target, "generations/")
	require.NoError(t, err)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, "/log/") })
}

// TestCheck_GapAtRestart removes each segment in turn, including the first and the last one of a
// generation. The latest state then cannot be restored, so Check and List must report a gap.
func TestCheck_GapAtRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, needed := restarted(t)
		found, err := backup.Check(t.Context(), target)
		require.NoError(t, err)
		require.Empty(t, found.Problems)
		require.Equal(t, 1, found.Copies)
		require.GreaterOrEqual(t, len(needed), 9)
		for _, name := range needed[:len(needed)-1] { // Nothing refers to the last one.
			partial := target.Copied()
			require.NoError(t, partial.Delete(t.Context(), name))
			_, err := backup.Restore(t.Context(), partial, filepath.Join(t.TempDir(), "restored.db"), backup.Moment{})
			require.Error(t, err, "Restore without %s", name)
			found, err := backup.Check(t.Context(), partial)
			require.NoError(t, err)
			assert.Len(t, found.Problems, 1, "Check without %s", name)
			all, err := backup.List(t.Context(), partial)
			require.NoError(t, err)
			var gaps []backup.Gap
			for _, g := range all {
				gaps = append(gaps, g.Gaps...)
			}
			assert.Len(t, gaps, 1, "List without %s", name)
		}
	})
}

// TestCheck_LostStart removes the object that links a generation to the only full copy.
func TestCheck_LostStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, _ := restarted(t)
		all, err := backup.List(t.Context(), target)
		require.NoError(t, err)
		start := "generations/" + all[1].Name + "/start"
		require.NoError(t, target.Delete(t.Context(), start))
		_, err = backup.Restore(t.Context(), target, filepath.Join(t.TempDir(), "restored.db"), backup.Moment{})
		require.Error(t, err)
		found, err := backup.Check(t.Context(), target)
		require.NoError(t, err)
		require.Len(t, found.Problems, 1)
		assert.Equal(t, start, found.Problems[0].Object)
	})
}

// staleListing is a target whose first listing includes an object that has since been deleted, as
// a listing of several pages may.
type staleListing struct {
	backup.Target
	deleted string
	once    sync.Once
}

func (s *staleListing) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	names, next, err := s.Target.ListPage(ctx, prefix, token)
	s.once.Do(func() { names = append(names, s.deleted) })
	return names, next, err
}

// TestCheck_DuringPrune lists the oldest full copy before a prune removes it, and the log while
// the prune removes the segments that only this copy needed.
func TestCheck_DuringPrune(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		target, needed := restarted(t)
		names, err := fakestore.List(ctx, target, "generations/")
		require.NoError(t, err)
		manifest := names[slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, "/copies/") })]
		path, _ := restore(t, target, backup.Moment{})
		g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target, Every: time.Second, Keep: 100}})
		for range 3 {
			g.play(t, 2)
			time.Sleep(30 * time.Second) // A full copy is due after 24 periods.
		}
		require.NoError(t, g.db.Close())

		pruned := target.Copied()
		_, err = backup.Prune(ctx, pruned, 1, 0)
		require.NoError(t, err)
		for _, name := range []string{manifest, needed[1]} {
			require.Zero(t, pruned.Count(name), name)
			require.Equal(t, 1, target.Count(name))
			require.NoError(t, target.Delete(ctx, name))
		}
		found, err := backup.Check(ctx, &staleListing{Target: target, deleted: manifest})
		require.NoError(t, err)
		assert.Empty(t, found.Problems)
	})
}
