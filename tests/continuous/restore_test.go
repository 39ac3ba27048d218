package continuous_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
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

// TestRestore_Moments restores the latest state, and earlier states by position and by time, from a
// database that was opened several times.
func TestRestore_Moments(t *testing.T) {
	t.Parallel()
	for name, journal := range map[string]int64{"journal": 0, "without journal": -1} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal")
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				target := backup.Dir(filepath.Join(dir, "backup"))
				path := filepath.Join(dir, "games.db")
				type moment struct {
					head     savepoint.Head
					contents map[string]string
				}
				var moments []moment
				began := time.Now()
				for range 3 {
					tick()
					g := openGames(t, path, savepoint.Options{Journal: journal, Backup: backup.Options{Target: target}})
					g.stored(t)
					for range 2 {
						tick()
						head := g.play(t, 10)
						moments = append(moments, moment{head, g.contents(t)})
					}
					require.NoError(t, g.db.Close())
				}
				_, err := backup.Restore(t.Context(), target, filepath.Join(dir, "restored.db"), backup.Moment{Time: began})
				var early *backup.MomentError
				require.ErrorAs(t, err, &early)
				require.NotNil(t, early.First, "%v", err)
				_, r := restore(t, target, *early.First)
				assert.Equal(t, r.Copy, r.Moment.Time, "the earliest point in time is the first full copy")
				assert.ErrorContains(t, err, "the earliest available point in time is "+r.Moment.String())

				restored, r := restore(t, target, backup.Moment{})
				assert.Equal(t, moments[len(moments)-1].contents, contents(t, restored))
				assert.Equal(t, r.Newest, r.Moment)
				for _, m := range moments {
					restored, r := restore(t, target, backup.Moment{Pos: m.head.Pos})
					assert.Equal(t, m.contents, contents(t, restored), "%+v", r)
					assert.Equal(t, m.head.Pos, r.Moment.Pos)
					restored, _ = restore(t, target, backup.Moment{Time: r.Moment.Time})
					assert.Equal(t, m.contents, contents(t, restored))
				}
			})
		})
	}
}

// TestRestore_Damaged corrupts each object of a backup in turn. Either the restored state is one
// that the database had, or the error names the object and a point in time that can be restored.
func TestRestore_Damaged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target, Every: 20 * time.Millisecond}})
		for n := range long.Pick(2, 4) {
			g.play(t, 10)
			require.Eventually(t, func() bool { return int(g.db.Stats().Continuous.Copies) > n }, time.Minute, time.Millisecond)
		}
		g.stored(t)
		want := g.contents(t)
		require.NoError(t, g.db.Close())
		refused := 0
		for name, b := range target.Copied().Objects {
			for _, change := range []func() []byte{
				func() []byte { c := slices.Clone(b); c[len(c)/2] ^= 1; return c },
				func() []byte { return b[:len(b)/2] },
				func() []byte { return nil },
			} {
				damaged := target.Copied()
				if damaged.Objects[name] = change(); damaged.Objects[name] == nil {
					delete(damaged.Objects, name)
				}
				path := filepath.Join(t.TempDir(), "restored.db")
				r, err := backup.Restore(t.Context(), damaged, path, backup.Moment{})
				if moment := (*backup.MomentError)(nil); errors.As(err, &moment) {
					refused++
					if strings.HasPrefix(name, "chunks/") && moment.Nearest == nil { // all full copies use this chunk
						continue
					}
					require.NotNil(t, moment.Nearest, "%s: %v", name, err)
					_, err = backup.Restore(t.Context(), damaged, path, *moment.Nearest)
					require.NoError(t, err)
					continue
				}
				require.NoError(t, err, name)
				if r.Missing == "" {
					require.Equal(t, want, contents(t, path), name)
				}
			}
		}
		assert.Positive(t, refused)
	})
}

// TestRestore_NoCompleteCopy checks that a point in time is reported as the nearest one only if its
// full copy was stored completely.
func TestRestore_NoCompleteCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		target := backup.Dir(filepath.Join(dir, "backup"))
		path := filepath.Join(dir, "games.db")
		for range 2 { // A file that is restored to a position begins with a full copy.
			g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target}})
			g.stored(t)
			head := g.play(t, 5)
			require.NoError(t, g.db.Close())
			path, _ = restore(t, target, backup.Moment{Pos: head.Pos})
		}
		copies, err := filepath.Glob(filepath.Join(dir, "backup", "generations", "*", "copies", "*"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(copies), 2)
		for _, path := range copies { // as if the process had died while storing it
			info, err := os.Stat(path)
			require.NoError(t, err)
			require.NoError(t, os.Truncate(path, info.Size()/2))
		}
		_, err = backup.Restore(t.Context(), target, filepath.Join(dir, "restored.db"), backup.Moment{})
		var moment *backup.MomentError
		require.ErrorAs(t, err, &moment)
		require.Nil(t, moment.Nearest)
	})
}
