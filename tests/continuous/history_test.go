package continuous_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestRestore_Histories writes to a copy of the database that uses the same backup. Restore reports
// both histories, and restores the one that is specified. A copy that was only read does not count
// as a history.
func TestRestore_Histories(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		moves    int  // made in the copy
		together bool // the original is open at the same time
	}{
		"a copy that is only read":   {0, false},
		"a test copy":                {2, false},
		"both open concurrently":     {2, true},
		"a copy that has more moves": {20, false},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "a test copy")
			synctest.Test(t, func(t *testing.T) {
				dir, target := t.TempDir(), &fakestore.Memory{}
				real, copied := filepath.Join(dir, "games.db"), filepath.Join(dir, "copy.db")
				run := func(path string, moves int) (want map[string]string, end func()) {
					g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target}})
					g.stored(t)
					if moves > 0 {
						g.play(t, moves)
					}
					return g.contents(t), func() { require.NoError(t, g.db.Close()) }
				}
				_, end := run(real, 10)
				end()
				b, err := os.ReadFile(real)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(copied, b, 0o600))
				wantReal, endReal := run(real, 5)
				if !test.together {
					endReal()
				}
				wantCopy, end := run(copied, test.moves)
				end()
				if test.together {
					endReal()
				}

				if test.moves == 0 {
					restored, _ := restore(t, target, backup.Moment{})
					assert.Equal(t, wantReal, contents(t, restored))
					return
				}
				for _, when := range []backup.Moment{{}, {Pos: 11}} {
					_, err = backup.Restore(t.Context(), target, filepath.Join(dir, "restored.db"), when)
					var several *backup.HistoriesError
					require.ErrorAs(t, err, &several, "%v", when)
					var moment *backup.MomentError
					require.ErrorAs(t, err, &moment)
					assert.Nil(t, moment.Nearest, "a caller that restores Nearest would implicitly choose a history")
					require.Len(t, several.Histories, 2)
					for _, h := range several.Histories {
						want, records := wantReal, 5
						if h.Records != 5 {
							want, records = wantCopy, test.moves
						}
						assert.EqualValues(t, records, h.Records)
						assert.EqualValues(t, 10, h.Common.Pos)
						restored, r := restore(t, target, backup.Moment{Generation: h.Newest.Generation})
						assert.Equal(t, want, contents(t, restored))
						assert.Equal(t, h.Newest.Pos, r.Moment.Pos)
						_, r = restore(t, target, backup.Moment{Generation: h.Newest.Generation, Pos: 3})
						assert.EqualValues(t, 3, r.Moment.Pos, "it is in a generation that this one continues")
					}
				}
				_, r := restore(t, target, backup.Moment{Pos: 9})
				assert.EqualValues(t, 9, r.Moment.Pos, "both have it")

				for path, want := range map[string]map[string]string{real: wantReal, copied: wantCopy} {
					_, end := run(path, 0)
					end()
					restored, _ := restore(t, target, backup.Moment{Generation: onlyStarted(t, target)})
					assert.Equal(t, want, contents(t, restored), "an empty generation has what it continues")
				}
			})
		})
	}
}

// TestContinuous_Restore_NotOpened restores a file that could only be opened read-only, so its
// history is unknown. The history in the backup is used.
func TestContinuous_Restore_NotOpened(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, o := t.TempDir(), backup.Options{Target: &fakestore.Memory{}}
		path, restored := filepath.Join(dir, "games.db"), filepath.Join(dir, "restored.db")
		g := openGames(t, path, savepoint.Options{Backup: o})
		g.play(t, 3)
		want := g.contents(t)
		require.NoError(t, g.db.Close())
		require.NoError(t, continuous.NewService(path, o, nil).Restore(t.Context(), restored, time.Time{}, nil))
		assert.Equal(t, want, contents(t, restored))
	})
}

// onlyStarted removes all objects of the latest generation except its start, and returns its name.
func onlyStarted(t *testing.T, target backup.Target) string {
	t.Helper()
	all, err := backup.List(t.Context(), target)
	require.NoError(t, err)
	latest := all[len(all)-1].Name
	names, err := fakestore.List(t.Context(), target, "generations/"+latest)
	require.NoError(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, "/start") {
			require.NoError(t, target.Delete(t.Context(), name))
		}
	}
	return latest
}

// syncBuffer collects log output. It is safe for concurrent use.
type syncBuffer struct {
	sync.Mutex
	text strings.Builder
}

func (s *syncBuffer) Write(b []byte) (int, error) {
	s.Lock()
	defer s.Unlock()
	return s.text.Write(b)
}

func (s *syncBuffer) String() string {
	s.Lock()
	defer s.Unlock()
	return s.text.String()
}
