//go:build slow

package operations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestPlaces_ChangedDirectory checks that relative paths are resolved against the working directory
// at the time they are given.
func TestPlaces_ChangedDirectory(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	dir, later := t.TempDir(), t.TempDir()
	t.Chdir(dir)
	o := dbtest.OutsideIn("things")
	require.NoError(t, os.Mkdir("backups", 0o700))
	o.Backup = backup.Options{Directory: "backups"}
	o.Admin = true
	db, s := ledger.Reopen(t, "games.db", ledger.Erasable(), o)
	bridge.Of(db).AwaitBackupAtClose()
	t.Chdir(later)
	ledger.Write(t, s, "a", 1, 12)
	_, err := s.Compact(t.Context(), "a", savepoint.AtSeq(6))
	require.NoError(t, err)
	_, err = db.Vacuum(t.Context())
	require.NoError(t, err)
	_, err = db.Backup(t.Context(), whileEmpty{later})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	assert.NoFileExists(t, filepath.Join(dir, "games.db.admin"))
	left, err := os.ReadDir(later)
	require.NoError(t, err)
	require.Empty(t, left)
	for _, pattern := range []string{"things/keys/*/*/a*", "things/archive/*/*/a*", "things/mirror/*/*/a*", "backups/games.db/*"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(t, err)
		assert.NotEmpty(t, found, pattern)
	}
}

// whileEmpty is a writer that fails unless dir is empty.
type whileEmpty struct{ dir string }

func (w whileEmpty) Write(b []byte) (int, error) {
	entries, err := os.ReadDir(w.dir)
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s has %s", w.dir, entries[0])
	}
	return len(b), err
}

// TestPlaces_Settings checks that a setting is rejected if its path needs shell expansion or is a
// list of paths. The error names the setting.
func TestPlaces_Settings(t *testing.T) {
	dir := t.TempDir()
	for _, variable := range []string{"SNAPSHOT_STORES", "BACKUP_DIRECTORY", "ENCRYPTION_KEY_FILE"} {
		t.Run(variable, func(t *testing.T) {
			for _, form := range []string{"~/%s", "~", "\"%s\"", "'%s'", "%s\r", " %s", "%[1]s,%[1]s", "%[1]s, %[1]s", "%s,~/more"} {
				text := strings.Replace(form, "~", "~/", 1)
				if strings.Contains(form, "%") {
					text = fmt.Sprintf(form, dir)
				}
				t.Setenv(variable, text)
				_, err := savepoint.FromEnv(nil)
				dbtest.AssertError(t, err, nil, "variable "+variable)
			}
			for _, name := range []string{"a, b", "it's", "a~b", "a b"} {
				t.Setenv(variable, filepath.Join(dir, name))
				_, err := savepoint.FromEnv(nil)
				require.NoError(t, err)
			}
		})
	}
	t.Setenv("BACKUP_DIRECTORY", filepath.Join(dir, "none"))
	o, err := savepoint.FromEnv(nil)
	require.NoError(t, err)
	path := filepath.Join(dir, "games.db")
	_, err = savepoint.Open(path, o)
	dbtest.AssertError(t, err, savepoint.ErrUnavailable, "none", "create it")
	require.NoFileExists(t, path)
}

// TestPlaces_LongNames checks that a database with the longest allowed name is fully functional,
// and that a longer name is rejected.
func TestPlaces_LongNames(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	for _, name := range []string{strings.Repeat("n", 223), strings.Repeat("é", 111)} {
		dir := t.TempDir()
		path, other := filepath.Join(dir, name), filepath.Join(t.TempDir(), name)
		_, err := savepoint.Open(path+"ab", nil)
		dbtest.AssertError(t, err, nil, "223")
		db, s := ledger.Reopen(t, path, ledger.Kind(10), &savepoint.Options{Admin: true})
		ledger.Write(t, s, "a", 1, 12)
		require.FileExists(t, path+".admin")
		_, err = db.BackupFile(t.Context(), other)
		require.NoError(t, err)
		_, err = db.Vacuum(t.Context())
		require.NoError(t, err)
		require.NoError(t, db.Close())
		_, err = salvage.File(t.Context(), path, path[:len(path)-2], nil)
		require.NoError(t, err)
	}
}
