//go:build slow

package bolt

import (
	"bytes"
	"log/slog"
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestFileName_BindMount covers a bind mount, which keeps pointing to a removed file, as in a
// container that mounts a single file from its host.
func TestFileName_BindMount(t *testing.T) {
	top := movableFile(t)
	mounted := top + "/mounted.db"
	require.NoError(t, os.WriteFile(mounted, nil, 0o600))
	if err := syscall.Mount(top+"/d/f.db", mounted, "", syscall.MS_BIND, ""); err != nil {
		t.Skip("root only: a bind mount: ", err)
	}
	defer func() { assert.NoError(t, syscall.Unmount(mounted, syscall.MNT_DETACH)) }()
	e, err := openWith(mounted, config{})
	require.NoError(t, err)
	require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8, 1))))
	require.NoError(t, os.Remove(top+"/d/f.db"))
	require.ErrorContains(t, commitSteps(e, stepOf(writeOf("a", 9, 1))), "was removed")
	require.ErrorContains(t, e.Close(), "was removed")
}

// TestFileName_Unseen checks that, while stat fails on the path, the file is assumed to be in place
// unless it has no links at all.
func TestFileName_Unseen(t *testing.T) {
	top := movableFile(t)
	var log bytes.Buffer
	e, err := openWith(top+"/d/f.db", config{logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	defer func() { assert.NoError(t, e.Close()) }()
	require.NoError(t, os.Chmod(top+"/d", 0))
	defer func() { assert.NoError(t, os.Chmod(top+"/d", 0o700)) }()
	if os.Getuid() == 0 { // for this thread alone
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		require.NoError(t, syscall.Setfsuid(65534))
		defer func() { assert.NoError(t, syscall.Setfsuid(0)) }()
	}
	_, err = os.Stat(top + "/d/f.db")
	require.ErrorIs(t, err, os.ErrPermission)
	for seq := range uint64(3) {
		require.NoError(t, commitSteps(e, stepOf(writeOf("c", seq, 1))))
	}
	require.Equal(t, 1, bytes.Count(log.Bytes(), []byte("cannot stat the file")))
}
