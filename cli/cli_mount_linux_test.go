//go:build slow

package cli_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// inMountNamespace reports whether the test has a private mount namespace. If not, it runs the test
// again in a process that has one, and the caller must return.
func inMountNamespace(t *testing.T) bool {
	const variable, refused = "SAVEPOINT_TEST_MOUNTS", 77
	if os.Getenv(variable) == t.Name() {
		dir := t.TempDir()
		if syscall.Mount(dir, dir, "", syscall.MS_BIND, "") != nil || syscall.Unmount(dir, 0) != nil {
			os.Remove(dir)
			os.Remove(filepath.Dir(dir))
			os.Exit(refused)
		}
		return true
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+t.Name())
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // Go also makes all mounts private.
	out, err := child.CombinedOutput()
	if exit, ran := errors.AsType[*exec.ExitError](err); err != nil && (!ran || exit.ExitCode() == refused) {
		t.Skip("real mounts need the privilege to create a mount namespace")
	}
	require.NoError(t, err, "%s", out)
	return false
}

// bind makes path a mount point until the test ends.
func bind(t *testing.T, path string) {
	require.NoError(t, syscall.Mount(path, path, "", syscall.MS_BIND, ""))
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(path, syscall.MNT_DETACH)) })
}

func TestMount_Real(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	checkMountedFile(t, func(path string) { bind(t, path) })

	_, exported, _ := run(t, "export", dataFile(t))
	input, file := filepath.Join(t.TempDir(), "export.jsonl"), filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, os.WriteFile(input, []byte(exported), 0o600))
	db, err := savepoint.Open(file, nil)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	bind(t, file)
	code, _, errs := run(t, "import", file, input)
	assert.NotZero(t, code)
	assert.Contains(t, errs, "is a mount point")
}

// TestLink_ReadOnlyDirectory checks that the server works if either directory is read-only.
func TestLink_ReadOnlyDirectory(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	for _, ofLink := range []bool{true, false} {
		file := dataFile(t)
		link := releaseLink(t, file)
		frozen, home := file, link
		if ofLink {
			frozen, home = link, file
		}
		dir := filepath.Dir(frozen)
		bind(t, dir)
		if !ofLink {
			bind(t, file)
		}
		require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_RDONLY, ""))
		o := archivingOptions
		o.Admin = true
		s := servePlaced(t, link, o).compact()
		if ofLink { // The admin socket is next to the file.
			succeed(t, "rehearse", link)
		}
		_, err := s.DB().Backup(t.Context(), io.Discard)
		assert.NoError(t, err)
		assert.Contains(t, s.stop(), "read-only file system")
		assert.Equal(t, 1, segmentsAt(home))
	}
}
