package cli_test

import (
	"errors"
	"log/slog"
	"os"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

// TestRestore_Generation checks that if a copy of the database was also written to, restore lists
// both timelines with the flag for each, and restores the selected one.
func TestRestore_Generation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		require.NoError(t, os.Mkdir("backups", 0o700))
		play := func(path string, moves int) {
			time.Sleep(time.Millisecond) // The fake clock does not move by itself.
			o := savepoint.Options{}
			o.Backup.Target = backup.Dir("backups/rooms.db") // A URL would reject the outdated file.
			db, err := savepoint.Open(path, &o)
			require.NoError(t, err)
			rooms, err := savepoint.Register(db, document.Kind("room"))
			require.NoError(t, err)
			for range moves {
				_, err = rooms.Append(t.Context(), "a", document.Transition{Action: "deal"})
				require.NoError(t, err)
			}
			require.NoError(t, db.Close())
		}
		play("rooms.db", 4)
		b, err := os.ReadFile("rooms.db")
		require.NoError(t, err)
		play("rooms.db", 5)
		require.NoError(t, os.WriteFile("rooms.db", b, 0o600))
		play("rooms.db", 1)

		for _, args := range [][]string{{"restore", "new.db", "-from", "backups"}, {"restore", "new.db", "-from", "backups", "-nearest"}} {
			code, _, errs := run(t, args...)
			require.Equal(t, 2, code)
			found := regexp.MustCompile(`-generation (\S+): up to position (\d),.* since position 4,.* it has (\d record)`).FindAllStringSubmatch(errs, -1)
			require.Len(t, found, 2, errs)
			assert.Equal(t, []string{"5", "1 record", "9", "5 record"}, []string{found[0][2], found[0][3], found[1][2], found[1][3]})
			assert.NoFileExists(t, "new.db")
			for _, one := range found {
				code, out, errs := run(t, "restore", "new.db", "-from", "backups", "-generation", one[1])
				require.Zero(t, code, errs)
				assert.Contains(t, out, "as of position "+one[2])
				require.NoError(t, os.Remove("new.db"))
			}
		}
		for _, to := range []string{"1999-01-01", "1h"} {
			code, _, errs := run(t, "restore", "new.db", "-from", "backups", "-nearest", "-to", to)
			require.Equal(t, 3, code)
			assert.Contains(t, errs, "the earliest available point in time is ")
			assert.NotContains(t, errs, "-nearest", "there is none before")
		}
	})
}

// TestBackup_Kept backs up a database that was rolled back over a more recent backup. That backup
// is kept, and the command reports where.
func TestBackup_Kept(t *testing.T) {
	t.Chdir(t.TempDir())
	play := func() {
		db, err := savepoint.Open("rooms.db", nil)
		require.NoError(t, err)
		rooms, err := savepoint.Register(db, document.Kind("room"))
		require.NoError(t, err)
		_, err = rooms.Append(t.Context(), "a", document.Transition{Action: "deal"})
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
	backup := func(wantText string) {
		code, out, errs := run(t, "backup", "rooms.db", "copy.db")
		require.Zero(t, code, errs)
		assert.Contains(t, out+errs, wantText)
	}
	play()
	backup("up to position 1")
	monday, err := os.ReadFile("copy.db")
	require.NoError(t, err)
	play()
	backup("up to position 2")
	assert.NoFileExists(t, "copy.db.kept")
	newer, err := os.ReadFile("copy.db")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("rooms.db", monday, 0o600))
	backup("kept copy.db.kept")
	kept, err := os.ReadFile("copy.db.kept")
	require.NoError(t, err)
	assert.Equal(t, newer, kept)
}

// TestBackups_NotThatOfTheFile checks that an intact backup is reported if it belongs to a
// different file with the same name, or lacks what a command has written.
func TestBackups_NotThatOfTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		t.Setenv("BACKUP_DIRECTORY", "backups")
		for _, dir := range []string{"backups", "a", "b"} {
			require.NoError(t, os.Mkdir(dir, 0o700))
		}
		serve := func(path string) error {
			o, err := savepoint.FromEnv(&savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			if path == "b/rooms.db" { // It would be restored.
				o.Backup.Directory = ""
			}
			db, err := savepoint.Open(path, o)
			require.NoError(t, err)
			require.NoError(t, db.SaveFeedPos(t.Context(), "scores", 0))
			return db.Close()
		}
		wantText := func(want int, text string, args ...string) {
			t.Helper()
			code, _, errs := run(t, args...)
			assert.Equal(t, want, code, errs)
			assert.Regexp(t, text, errs)
		}
		require.NoError(t, serve("a/rooms.db"))
		require.NoError(t, serve("b/rooms.db"))
		wantText(0, "^$", "backups", "validate", "a/rooms.db")
		wantText(1, "backup of another database", "backups", "validate", "b/rooms.db")
		wantText(0, "backup of another database", "info", "b/rooms.db")

		require.NoError(t, os.WriteFile("lines", []byte(`{"kind":"room","id":"r","event":"update","data":{}}`), 0o600))
		wantText(0, "does not include this command's changes", "import", "a/rooms.db", "lines")
		wantText(0, "up to position 1, but the backup does not", "backups", "validate", "a/rooms.db")
		require.NoError(t, serve("a/rooms.db"))
		wantText(0, "^$", "backups", "validate", "a/rooms.db")
		wantText(0, `the feed reader "scores" starts over`, "export", "a/rooms.db")
	})
}

// TestRestore_Position restores the position before a purge, and one inside a transaction.
func TestRestore_Position(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		require.NoError(t, os.Mkdir("backups", 0o700))
		o := savepoint.Options{}
		o.Backup.Directory = "backups"
		db, err := savepoint.Open("rooms.db", &o)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return !db.Stats().Continuous.Incomplete }, time.Minute, time.Millisecond)
		rooms, err := savepoint.Register(db, document.Kind("room"))
		require.NoError(t, err)
		deal := document.Transition{Action: "deal"}
		_, err = rooms.Append(t.Context(), "a", deal)
		require.NoError(t, err)
		require.NoError(t, rooms.Purge(t.Context(), "a"))
		_, err = rooms.Update(t.Context(), "b", func(m *savepoint.Machine[savepoint.Doc]) error {
			return errors.Join(m.Append(deal), m.Append(deal))
		})
		require.NoError(t, err)
		require.NoError(t, db.Close())

		code, out, errs := run(t, "restore", "before.db", "-from", "backups", "-to", "1")
		require.Zero(t, code, errs)
		assert.Contains(t, out, "contains 1 machine, as of position 1")
		code, _, errs = run(t, "restore", "new.db", "-from", "backups", "-to", "2")
		require.Equal(t, 3, code)
		assert.Contains(t, errs, "inside a transaction")
		assert.NoFileExists(t, "new.db")
		code, out, errs = run(t, "restore", "new.db", "-from", "backups", "-to", "2", "-nearest")
		require.Zero(t, code, errs)
		assert.Contains(t, out, "contains 0 machines, as of position 1", "the nearest point in time includes the purge")
	})
}
