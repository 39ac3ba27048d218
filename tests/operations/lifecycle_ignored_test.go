package operations_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

var archivesLocally = savepoint.Options{Retention: savepoint.RetentionPolicy{ArchiveAfter: 1 << 50}}

func TestUnprotected_IgnoredSafeguard(t *testing.T) {
	for variable, inCode := range map[string]savepoint.Options{
		"DATABASE_MUST_EXIST": {MustExist: true},
		"PURGE_AFTER_DAYS":    {Retention: savepoint.RetentionPolicy{PurgeAfter: 1 << 50}},
	} {
		t.Run(variable, func(t *testing.T) {
			path, missing := dbtest.NewPath(t), dbtest.NewPath(t)
			archiveThreeMoves(t, path, archivesLocally)
			t.Setenv(variable, "1")
			dbtest.AssertError(t, openAndClose(t, missing, savepoint.Options{}), nil, variable, "FromEnv", "IgnoreEnv")
			assert.NoFileExists(t, missing)

			cleared := optionsOfEnv(t)
			cleared.MustExist, cleared.Retention.PurgeAfter = false, 0
			for _, o := range []savepoint.Options{inCode, optionsOfEnv(t), cleared, {IgnoreEnv: true}, {ReadOnly: true}} {
				assert.NoError(t, openAndClose(t, path, o))
			}
			assert.NoError(t, openAndClose(t, savepoint.Memory, savepoint.Options{}))
			for _, args := range [][]string{{"check", path}, {"rehearse", path}, {"purge", path, "g", "-yes"}} {
				status, out := runTallyTool(t, args...)
				assert.Zero(t, status, out)
			}
		})
	}
}

func TestUnprotected_MustExistWithoutEffect(t *testing.T) {
	t.Setenv("DATABASE_MUST_EXIST", "false")
	assert.NoError(t, openAndClose(t, dbtest.NewPath(t), savepoint.Options{}))

	t.Setenv("DATABASE_MUST_EXIST", "true")
	e, err := bolt.Open(dbtest.NewPath(t), nil)
	require.NoError(t, err)
	assert.NoError(t, openAndClose(t, "bolt", savepoint.Options{Engine: e}))
}

// A purge would not reach a local copy of an archive that has moved into the backup.
func TestUnprotected_MovedArchiveLeavesNoCopy(t *testing.T) {
	path, o := dbtest.NewPath(t), savepoint.Options{Backup: backup.Options{Directory: t.TempDir()}}
	archiveThreeMoves(t, path, archivesLocally)
	require.DirExists(t, path+".archive")
	require.NoError(t, openAndClose(t, path, o))
	assertNoCopy := func() {
		left, err := filepath.Glob(path + ".archive*")
		require.NoError(t, err)
		assert.Empty(t, left)
	}
	assertNoCopy()

	// A crash has interrupted the removal.
	require.NoError(t, os.MkdirAll(filepath.Join(path+".archive.savepoint-uploaded", "tally"), 0o700))
	requireThreeMoves(t, path, o)
	assertNoCopy()
}

// The directory behind a link may be in use elsewhere, even as the backup's own archive.
func TestUnprotected_MovedArchiveSurvivesLinks(t *testing.T) {
	path, dir := dbtest.NewPath(t), t.TempDir()
	o := savepoint.Options{Backup: backup.Options{Directory: dir}}
	archiveThreeMoves(t, path, archivesLocally)
	inBackup := filepath.Join(dir, filepath.Base(path), "archive")
	require.NoError(t, os.MkdirAll(filepath.Dir(inBackup), 0o700))
	if err := os.Symlink(path+".archive", inBackup); err != nil {
		t.Skip(err)
	}
	assert.Error(t, openAndClose(t, path, o))
	require.NoError(t, os.Remove(inBackup))

	elsewhere := filepath.Join(t.TempDir(), "archive")
	require.NoError(t, os.Rename(path+".archive", elsewhere))
	require.NoError(t, os.Symlink(elsewhere, path+".archive"))
	requireThreeMoves(t, path, o)
	entries, err := os.ReadDir(elsewhere)
	require.NoError(t, err)
	assert.NotEmpty(t, entries)
}

// A mount, or a link to one kind's directory, keeps a check by name from seeing that the upload has
// made no second copy.
func TestUnprotected_MovedArchiveIsNoAlias(t *testing.T) {
	path, dir := dbtest.NewPath(t), t.TempDir()
	o := savepoint.Options{Backup: backup.Options{Directory: dir}}
	archiveThreeMoves(t, path, archivesLocally)
	kinds, err := os.ReadDir(path + ".archive")
	require.NoError(t, err)
	require.Len(t, kinds, 1)
	require.NoError(t, os.CopyFS(filepath.Join(path+".archive", "another"), os.DirFS(filepath.Join(path+".archive", kinds[0].Name()))))
	link := filepath.Join(dir, filepath.Base(path), "archive", kinds[0].Name())
	require.NoError(t, os.MkdirAll(filepath.Dir(link), 0o700))
	if err := os.Symlink(filepath.Join(path+".archive", kinds[0].Name()), link); err != nil {
		t.Skip(err)
	}
	assert.ErrorContains(t, openAndClose(t, path, o), "remove the link or mount")
	require.NoError(t, os.Remove(link))
	requireThreeMoves(t, path, o)
}
