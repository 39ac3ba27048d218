//go:build unix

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
)

// TestOwner checks that files that root creates for another user's database belong to that user.
func TestOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const user = 12345
	dir, keys := t.TempDir(), filepath.Join(t.TempDir(), "keys")
	require.NoError(t, os.Chown(dir, user, user))
	path := filepath.Join(dir, "new.db")
	code, _, errs := withPurses(t, strings.Join(randomLines(rand.New(rand.NewPCG(1, 1)), 3), "\n"), "import", path)
	require.Zero(t, code, errs)
	code, _, errs = withPurses(t, "", "keys", "rotate", path, "-keys", keys, "-yes")
	require.Zero(t, code, errs)
	for _, name := range []string{path, keys} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		assert.EqualValues(t, user, info.Sys().(*syscall.Stat_t).Uid, name)
	}
}
