//go:build slow

package cli_test

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// A server without an admin socket runs first with its backup, and then without it.
func TestValidate_BackupStoppedFollowing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		type counter struct{ N int }
		url := "file://" + t.TempDir()
		for i, start := range []struct {
			backupURL string
			wantCode  int
			wantErrs  string
		}{
			{backupURL: url, wantCode: 0, wantErrs: "^$"},
			{backupURL: "", wantCode: 1, wantErrs: "stopped following"},
		} {
			t.Setenv("SAVEPOINT_DROP", "backup:"+url)
			db, err := savepoint.Open("games.db", &savepoint.Options{Backup: backup.Options{URL: start.backupURL}, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			games, err := savepoint.Register(db, savepoint.Kind[counter]{Name: "counter"})
			require.NoError(t, err)
			_, err = games.Save(t.Context(), "c", counter{i + 1})
			require.NoError(t, err)
			code, _, errs := run(t, "backups", "validate", "games.db", "-from", url)
			assert.Equal(t, start.wantCode, code, errs)
			assert.Regexp(t, start.wantErrs, errs)
			require.NoError(t, db.Close())
			code, _, errs = run(t, "backups", "validate", "games.db", "-from", url)
			assert.Equal(t, start.wantCode, code, "after Close: %s", errs)
		}
	})
}

// saveCounters opens games.db with a backup, and stores n records.
func saveCounters(t *testing.T, b backup.Options, n int) *savepoint.DB {
	type counter struct{ N int }
	db, err := savepoint.Open("games.db", &savepoint.Options{Backup: b, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	games, err := savepoint.Register(db, savepoint.Kind[counter]{Name: "counter"})
	require.NoError(t, err)
	for i := range n {
		time.Sleep(time.Second)
		_, err = games.Save(t.Context(), "c", counter{10*n + i})
		require.NoError(t, err)
	}
	return db
}

func TestValidate_DelayThatOnlyTheServerKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		url := "file://" + t.TempDir()
		saveCounters(t, backup.Options{URL: url, Delay: 30 * time.Second}, 3)
		code, _, errs := run(t, "backups", "validate", "games.db", "-from", url)
		assert.Zero(t, code, errs)
	})
}

// The abandoned timeline has higher positions than the file.
func TestValidate_BackupStoppedAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		dir := t.TempDir()
		b := backup.Options{URL: "file://" + dir}
		require.NoError(t, saveCounters(t, b, 9).Close())
		require.NoError(t, os.Remove("games.db"))
		time.Sleep(time.Second)
		_, err := backup.Restore(t.Context(), backup.Dir(dir), "games.db", backup.Moment{Pos: 3})
		require.NoError(t, err)
		require.NoError(t, saveCounters(t, b, 2).Close())
		t.Setenv("SAVEPOINT_DROP", "backup:"+b.URL)
		saveCounters(t, backup.Options{}, 1)
		code, _, errs := run(t, "backups", "validate", "games.db", "-from", b.URL)
		assert.Equal(t, 1, code)
		assert.Contains(t, errs, "stopped following")
	})
}
