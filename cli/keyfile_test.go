package cli_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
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
