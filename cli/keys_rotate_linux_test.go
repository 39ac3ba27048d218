package cli_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
)

// TestKeysRotate_FullDisk fills the key file's disk in the middle of the new key. The file is left
// unchanged, and the rotation succeeds once there is space again.
func TestKeysRotate_FullDisk(t *testing.T) {
	disk, page := t.TempDir(), os.Getpagesize()
	if err := syscall.Mount("none", disk, "tmpfs", 0, "size="+strconv.Itoa(page)); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(disk, 0)) })

	const free = 20 // bytes, which is less than a key needs
	path, keys := filepath.Join(t.TempDir(), "games.db"), filepath.Join(disk, "keys")
	line := "\n1 " + strings.Repeat("ab", encryption.SecretLen) + "\n"
	before := strings.Repeat("#", page-len(line)-free) + line
	require.NoError(t, os.WriteFile(keys, []byte(before), 0o600))
	code, _, errs := withPurses(t, strings.Join(randomLines(rand.New(rand.NewPCG(1, 1)), 3), "\n"), "import", path)
	require.Zero(t, code, errs)
	_, _, errs = withPurses(t, "", "keys", "rotate", path, "-keys", keys+".new", "-yes")
	assert.Contains(t, errs, syscall.ENOSPC.Error())
	assert.NoFileExists(t, keys+".new", "an empty key file would block the next attempt")

	// The first rotation uses the existing key, so it also works if the file is read-only.
	rotate := []string{"keys", "rotate", path, "-keys", keys, "-yes"}
	require.NoError(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	code, _, errs = withPurses(t, "", rotate...)
	require.Zero(t, code, errs)
	require.NoError(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT, ""))

	code, _, errs = withPurses(t, "", rotate...)
	require.NotZero(t, code)
	assert.Contains(t, errs, syscall.ENOSPC.Error())
	after, err := os.ReadFile(keys)
	require.NoError(t, err)
	require.Equal(t, before, string(after))

	require.NoError(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT, "size=1m"))
	code, _, errs = withPurses(t, "", rotate...)
	require.Zero(t, code, errs)
	key, err := encryption.File(keys).Current()
	require.NoError(t, err)
	assert.EqualValues(t, 2, key.ID())
}
