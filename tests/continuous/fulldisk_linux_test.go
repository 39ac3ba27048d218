//go:build slow

package continuous_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// TestContinuous_FullDisk fills the target's disk in the middle of a full copy or of the log.
// Writes continue, and the backup is complete once there is space again.
func TestContinuous_FullDisk(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("root only: mounting a small disk")
	}
	disk := t.TempDir()
	if err := syscall.Mount("none", disk, "tmpfs", 0, "size=128k"); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(disk, 0)) }) // after the database is closed
	target := backup.Dir(filepath.Join(disk, "backup"))
	g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target, Every: 50 * time.Millisecond}})
	bridge.Of(g.db).AwaitBackupAtClose()
	for _, size := range []string{"size=1m", "size=64m"} { // the first one is too small as well
		var failure string
		require.Eventually(t, func() bool {
			g.play(t, 100)
			s := g.db.Stats().Continuous
			failure = s.Error + s.CopyError // A retry may clear these at any time.
			return failure != ""
		}, time.Minute, time.Millisecond)
		assert.Contains(t, failure, "disk full")
		require.NoError(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT, size))
	}
	g.stored(t)
	restored, _ := restore(t, target, backup.Moment{})
	assert.Equal(t, g.contents(t), contents(t, restored))
	found, err := backup.Check(t.Context(), target)
	require.NoError(t, err)
	assert.Empty(t, found.Problems)
}
