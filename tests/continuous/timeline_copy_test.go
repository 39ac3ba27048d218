//go:build slow

package continuous_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// TestRestore_ClosedCopyAfterwards copies a closed file that has no journal, and opens the copy
// after the original has run again. The edits of that run still count for the time of that run.
func TestRestore_ClosedCopyAfterwards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, -1)
		s.start()
		s.say("a", 1)
		s.say("b", 1)
		s.stop()
		f, err := os.Open(s.path)
		require.NoError(t, err)
		defer f.Close()
		if _, known := fileid.Of(f).Is(fileid.Of(f)); !known {
			t.Skip("this file system cannot tell a file from its copy")
		}
		other := *s
		other.path = filepath.Join(t.TempDir(), "copy.db")
		content, err := os.ReadFile(s.path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(other.path, content, 0o600))

		s.start()
		require.NoError(t, s.Purge(t.Context(), "a"))
		purged := s.now()
		s.stop()
		other.start()
		other.stop()
		s.requireRestores(backup.Moment{Time: purged.time}, purged)
	})
}
