//go:build unix && slow

package continuous_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

const restartVariable = "SAVEPOINT_BACKUP_RESTART"

// TestContinuous_RestartAfterKill kills a process whose backup is complete, with and without a full
// copy in progress. The next process continues the log instead of copying the file.
func TestContinuous_RestartAfterKill(t *testing.T) {
	if dir := os.Getenv(restartVariable); dir != "" {
		playUntilKilled(t, dir)
	}
	t.Parallel()
	for _, when := range long.Pick([]string{"playing"}, []string{"playing", "copying"}) {
		dir := filepath.Join(t.TempDir(), when)
		require.NoError(t, os.Mkdir(dir, 0o700))
		path, target := filepath.Join(dir, "games.db"), backup.Dir(filepath.Join(dir, "backup"))
		o := savepoint.Options{Backup: backup.Options{Target: target}}
		g := openGames(t, path, o)
		bridge.Of(g.db).AwaitBackupAtClose()
		g.fill(t, "old-", 512)
		g.stored(t)
		require.NoError(t, g.db.Close())

		child := exec.Command(os.Args[0], "-test.run", "^TestContinuous_RestartAfterKill$")
		child.Env = append(os.Environ(), restartVariable+"="+dir)
		out, err := child.CombinedOutput()
		require.ErrorContains(t, err, "killed", "%s", out)
		restored, _ := restore(t, target, backup.Moment{})

		g = openGames(t, path, o)
		bridge.Of(g.db).AwaitBackupAtClose()
		assert.Equal(t, g.contents(t), contents(t, restored))
		g.play(t, 10)
		g.stored(t)
		g.requireRestored(t, target)
		require.NoError(t, g.db.Close())
		all, err := backup.List(t.Context(), target)
		require.NoError(t, err)
		require.Len(t, all, 3)
		assert.Equal(t, all[1].Name, all[2].Follows)
		assert.Empty(t, all[2].Copies, when)
		assert.Zero(t, g.copies())
		assert.Empty(t, overlays(t, dir))
	}
}

// overlays returns the temporary files of full copies that are reading a database in dir.
func overlays(t *testing.T, dir string) []string {
	names, err := filepath.Glob(filepath.Join(dir, ".savepoint-backup-*", "*", "backup.db"))
	require.NoError(t, err)
	return names
}

func playUntilKilled(t *testing.T, dir string) {
	o := savepoint.Options{Backup: backup.Options{Target: backup.Dir(filepath.Join(dir, "backup"))}}
	copying := strings.HasSuffix(dir, "copying")
	if copying {
		o.Backup.Every, o.BackupRate = time.Nanosecond, 1
	}
	g := openGames(t, filepath.Join(dir, "games.db"), o)
	require.Eventually(t, func() bool { return !copying || len(overlays(t, dir)) > 0 }, time.Minute, time.Millisecond)
	g.play(t, 20)
	g.stored(t)
	die()
}
