package operations_test

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// openAndClose returns the error with which Open refuses the options.
func openAndClose(t *testing.T, path string, o savepoint.Options) error {
	t.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	db, err := savepoint.Open(path, &o)
	if err == nil {
		bridge.Of(db).AwaitBackupAtClose()
		require.NoError(t, db.Close())
	}
	return err
}

func optionsOfEnv(t *testing.T) savepoint.Options {
	t.Helper()
	o, err := savepoint.FromEnv(nil)
	require.NoError(t, err)
	return *o
}

// archiveThreeMoves plays the game "g", and moves its records to the archive.
func archiveThreeMoves(t *testing.T, path string, o savepoint.Options) {
	t.Helper()
	dbtest.WithKind(t, path, o, tally.Plain(), func(s *savepoint.Store[tally.State]) {
		bridge.Of(s.DB()).AwaitBackupAtClose()
		dbtest.AppendAll(t, s, "g", tally.Added{N: 1}, tally.Added{N: 2}, tally.Added{N: 3})
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.Latest()))
	})
}

func requireThreeMoves(t *testing.T, path string, o savepoint.Options) {
	t.Helper()
	dbtest.WithKind(t, path, o, tally.Plain(), func(s *savepoint.Store[tally.State]) {
		bridge.Of(s.DB()).AwaitBackupAtClose()
		dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
		require.Equal(t, 3, dbtest.CountRecords(t, s, "g"))
	})
}

func runTallyTool(t *testing.T, args ...string) (status int, output string) {
	var out strings.Builder
	status = cli.Run(t.Context(), args, strings.NewReader(""), &out, &out, cli.Kind(tally.Plain()))
	return status, out.String()
}

func TestUnprotected_IgnoredVariable(t *testing.T) {
	url := func() string { return atomicfile.URLOfPath(t.TempDir()) }
	for variable, c := range map[string]struct {
		value  string
		inCode savepoint.Options
	}{
		"BACKUP_URL":          {url(), savepoint.Options{Backup: backup.Options{Directory: t.TempDir()}}},
		"BACKUP_DIRECTORY":    {t.TempDir(), savepoint.Options{Backup: backup.Options{URL: url()}}},
		"SNAPSHOT_STORES":     {t.TempDir(), savepoint.Options{Mirrors: []mirror.Mirror{mirror.Dir(t.TempDir())}}},
		"ENCRYPTION_KEY_FILE": {dbtest.KeyFile(t, 1), savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1))}},
		"KEY_STORE_URL":       {url(), savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}},
	} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, c.value)
			path := dbtest.NewPath(t)
			_, err := savepoint.Open(path, nil)
			dbtest.AssertError(t, err, nil, variable, "FromEnv", "IgnoreEnv")
			assert.NotContains(t, err.Error(), c.value)
			assert.NoFileExists(t, path)

			plain, err := bolt.Open(dbtest.NewPath(t), nil)
			require.NoError(t, err)
			assert.ErrorContains(t, openAndClose(t, "bolt", savepoint.Options{Engine: plain}), variable)
			require.NoError(t, plain.Close())

			assert.NoError(t, openAndClose(t, path, savepoint.Options{IgnoreEnv: true}))
			assert.NoError(t, openAndClose(t, path, savepoint.Options{ReadOnly: true}))
			assert.NoError(t, openAndClose(t, savepoint.Memory, savepoint.Options{}))
			assert.NoError(t, openAndClose(t, "shard", savepoint.Options{Engine: memory.New()}))
			assert.NoError(t, openAndClose(t, dbtest.NewPath(t), c.inCode))
			o := optionsOfEnv(t)
			assert.NoError(t, openAndClose(t, dbtest.NewPath(t), o))
			o.Backup, o.Mirrors, o.Encryption, o.KeyStoreURL = backup.Options{}, nil, nil, ""
			assert.NoError(t, openAndClose(t, path, o), "read and cleared")
		})
	}
}

func TestUnprotected_EncryptedEngine(t *testing.T) {
	keys := dbtest.KeyFile(t, 1)
	t.Setenv("ENCRYPTION_KEY_FILE", keys)
	e, err := bolt.Open(dbtest.NewPath(t), &bolt.Options{Keys: encryption.File(keys)})
	require.NoError(t, err)
	assert.NoError(t, openAndClose(t, "bolt", savepoint.Options{Engine: e}))
}

// The library's own databases open in a server's environment.
func TestUnprotected_OwnDatabases(t *testing.T) {
	t.Setenv("BACKUP_DIRECTORY", t.TempDir())
	k := tally.Plain()
	delete(k.Events, "turned")
	savepointtest.Exercise(t, k, func(ctx context.Context, s *savepoint.Store[tally.State], id string) error {
		_, err := s.Append(ctx, id, tally.Added{N: 1})
		return err
	})
	path := dbtest.NewPath(t) // No server has backed it up.
	archiveThreeMoves(t, path, savepoint.Options{IgnoreEnv: true, Retention: savepoint.RetentionPolicy{ArchiveAfter: 1 << 50}})
	for _, args := range [][]string{{"info", path}, {"check", path}, {"rehearse", path}, {"compact", path, "g", "-undo"}} {
		status, out := runTallyTool(t, args...)
		assert.Zero(t, status, out)
	}
}

func TestUnprotected_StartWithoutTheBackup(t *testing.T) {
	for name, lease := range map[string]backup.Options{"lease": {}, "no lease": {Lease: -1}} {
		t.Run(name, func(t *testing.T) {
			path, url := dbtest.NewPath(t), atomicfile.URLOfPath(t.TempDir())
			usual := savepoint.Options{Backup: lease}
			usual.Backup.URL = url
			archiveThreeMoves(t, path, usual)

			for _, drop := range []string{"backup:file:///other", ""} {
				t.Setenv("SAVEPOINT_DROP", drop)
				dbtest.AssertError(t, openAndClose(t, path, savepoint.Options{}), nil, "set BACKUP_URL", "SAVEPOINT_DROP='backup:"+url+"'")
			}
			assert.Error(t, openAndClose(t, path, savepoint.Options{IgnoreEnv: true}))
			assert.NoError(t, openAndClose(t, path, savepoint.Options{ReadOnly: true}))
			status, out := runTallyTool(t, "purge", path, "g", "-yes")
			assert.NotZero(t, status)
			assert.Contains(t, out, "set BACKUP_URL")

			renamed := path + ".renamed"
			require.NoError(t, os.Rename(path, renamed))
			if fileid.At(renamed).Born != 0 { // Otherwise a renamed file looks like a copy.
				assert.ErrorContains(t, openAndClose(t, renamed, savepoint.Options{}), "set BACKUP_URL")
			}
			require.NoError(t, os.Rename(renamed, path))
			requireThreeMoves(t, path, usual)

			t.Setenv("SAVEPOINT_DROP", "backup:"+url)
			assert.NoError(t, openAndClose(t, path, savepoint.Options{}))
			t.Setenv("SAVEPOINT_DROP", "")
			assert.NoError(t, openAndClose(t, path, savepoint.Options{}))
		})
	}
}

func TestUnprotected_CopyOpens(t *testing.T) {
	path, laptop := dbtest.NewPath(t), filepath.Join(t.TempDir(), "copy")
	archiveThreeMoves(t, path, savepoint.Options{Backup: backup.Options{Directory: t.TempDir()}})
	require.NoError(t, os.CopyFS(laptop, os.DirFS(filepath.Dir(path))))
	copied := filepath.Join(laptop, filepath.Base(path))
	for range 2 { // With an archive, the first start records the copy's own place.
		db := dbtest.Open(t, copied, &savepoint.Options{Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler)})
		assert.Contains(t, db.Health().String(), "SAVEPOINT_DROP")
		require.NoError(t, db.Close())
	}
	status, out := runTallyTool(t, "compact", copied, "g")
	assert.Zero(t, status, out)
}

func TestUnprotected_DirectoryIsAURL(t *testing.T) {
	t.Chdir(t.TempDir())
	const dir = "my #1 backup" // It needs escaping in a URL.
	require.NoError(t, os.Mkdir(dir, 0o700))
	t.Setenv("BACKUP_DIRECTORY", dir)
	path := dbtest.NewPath(t)
	archiveThreeMoves(t, path, optionsOfEnv(t))
	status, out := runTallyTool(t, "backups", "validate", path)
	assert.Zero(t, status, out)

	// A disk that is not mounted is not replaced with an empty backup.
	own := filepath.Join(dir, filepath.Base(path))
	require.NoError(t, os.Rename(own, "away"))
	require.NoError(t, os.Remove(path))
	assert.ErrorIs(t, openAndClose(t, path, optionsOfEnv(t)), savepoint.ErrUnavailable)
	require.NoError(t, os.Rename("away", own))

	requireThreeMoves(t, dbtest.NewPath(t), optionsOfEnv(t))
}

// A Target has the layout that Directory had in earlier releases, and an archive next to the file.
func TestUnprotected_DirectoryOfAnEarlierRelease(t *testing.T) {
	for _, lost := range []bool{false, true} {
		path, dir := dbtest.NewPath(t), t.TempDir()
		archiveThreeMoves(t, path, savepoint.Options{
			Backup:    backup.Options{Target: backup.Dir(filepath.Join(dir, filepath.Base(path)))},
			Retention: savepoint.RetentionPolicy{ArchiveAfter: 1 << 50},
		})
		if lost {
			require.NoError(t, os.Remove(path))
		}
		o := savepoint.Options{Backup: backup.Options{Directory: dir}, Logger: slog.New(slog.DiscardHandler)}
		require.NoError(t, openAndClose(t, path, o))
		requireThreeMoves(t, dbtest.NewPath(t), o)
	}
}

func TestUnprotected_MustExistVariable(t *testing.T) {
	path := dbtest.NewPath(t)
	t.Setenv("DATABASE_MUST_EXIST", "true")
	t.Setenv("BACKUP_URL", atomicfile.URLOfPath(t.TempDir()))
	strict := optionsOfEnv(t)
	assert.ErrorIs(t, openAndClose(t, path, strict), fs.ErrNotExist)
	assert.NoFileExists(t, path)

	t.Setenv("DATABASE_MUST_EXIST", "false")
	archiveThreeMoves(t, path, optionsOfEnv(t))
	requireThreeMoves(t, dbtest.NewPath(t), strict)
}
