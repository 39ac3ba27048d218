package cli_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// TestKeysRotate_UTF16 adds a key to a file that a Windows shell has written.
func TestKeysRotate_UTF16(t *testing.T) {
	path, keys := filepath.Join(t.TempDir(), "games.db"), filepath.Join(t.TempDir(), "keys")
	file := []byte{0xFF, 0xFE}
	for _, c := range []byte("1 " + strings.Repeat("ab", encryption.SecretLen) + "\r\n") {
		file = append(file, c, 0)
	}
	require.NoError(t, os.WriteFile(keys, file, 0o600))
	code, _, errs := withPurses(t, strings.Join(randomLines(rand.New(rand.NewPCG(1, 1)), 3), "\n"), "import", path)
	require.Zero(t, code, errs)
	for id := range uint32(3) { // The first rotation uses the existing key.
		code, _, errs = withPurses(t, "", "keys", "rotate", path, "-keys", keys, "-yes")
		require.Zero(t, code, errs)
		key, err := encryption.File(keys).Current()
		require.NoError(t, err)
		assert.Equal(t, id+1, key.ID())
	}
}

// TestKeysRotate_SyncFails checks that nothing is encrypted with a key that a power failure could
// still lose, and that the failed rotation can be repeated. It replaces atomicfile.Sync, so it must
// not run in parallel.
func TestKeysRotate_SyncFails(t *testing.T) {
	path, keys := filepath.Join(t.TempDir(), "games.db"), filepath.Join(t.TempDir(), "keys")
	code, _, errs := withPurses(t, strings.Join(randomLines(rand.New(rand.NewPCG(1, 1)), 3), "\n"), "import", path)
	require.Zero(t, code, errs)

	rotate := func(failing string, failure error) (code int, errs string) {
		defer func() { atomicfile.Sync = atomicfile.SyncFile }()
		atomicfile.Sync = func(f *os.File) error {
			if filepath.Base(f.Name()) == filepath.Base(failing) {
				return failure
			}
			return atomicfile.SyncFile(f)
		}
		code, _, errs = withPurses(t, "", "keys", "rotate", path, "-keys", keys, "-yes")
		return code, errs
	}
	fails := func(failing string) {
		t.Helper()
		code, errs := rotate(failing, syscall.EIO)
		require.NotZero(t, code)
		require.Contains(t, errs, syscall.EIO.Error())
	}

	fails(keys)
	require.NoFileExists(t, keys)

	fails(filepath.Dir(keys)) // This leaves key 1 in the file, so the next rotations add no key.
	fails(filepath.Dir(keys))
	fails(keys)
	code, _, errs = withPurses(t, "", "export", path)
	require.Zero(t, code, "the database must still be readable without keys: %s", errs)

	code, errs = rotate(keys, syscall.EINVAL) // as on a read-only file system
	require.Zero(t, code, errs)

	fails(keys)
	key, err := encryption.File(keys).Current()
	require.NoError(t, err)
	assert.EqualValues(t, 1, key.ID(), "the key that was not synced must be removed")
}
