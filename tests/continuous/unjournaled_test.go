//go:build slow

package continuous_test

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
)

// TestRestore_CopyOfRunWithoutJournal starts a copy that lacks the later purges of such a run. No LSN
// shows that, so the copy must not count as that run's successor.
func TestRestore_CopyOfRunWithoutJournal(t *testing.T) {
	for name, first := range map[string]int64{"file has no journal": -1, "file has an unused journal": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, first)
				s.start()
				s.stop()
				s.opt.Journal = -1
				s.start()
				for _, id := range []string{"a", "b", "c"} {
					s.say(id, 1)
				}
				copied := dbfile.Killed(t, s.path)
				require.NoError(t, s.Purge(t.Context(), "a"))
				s.stop()
				s.start()
				require.NoError(t, s.Purge(t.Context(), "b"))
				purged := s.now()
				s.stop()

				require.NoError(t, os.WriteFile(s.path+".new", copied, 0o600))
				require.NoError(t, os.Rename(s.path+".new", s.path))
				s.opt.Journal = 0
				s.start()
				s.stop()
				s.requireRestores(backup.Moment{Time: purged.time}, purged)
			})
		})
	}
}
