package dbfile

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Killed returns the contents that an open database's file would have if its process were killed
// now. A checkpoint may be writing to the file, so it reads until two reads agree.
func Killed(t testing.TB, path string) []byte {
	t.Helper()
	for before := []byte(nil); ; {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		if before != nil && bytes.Equal(b, before) {
			return b
		}
		before = b
	}
}

// Copied makes a consistent copy of a file, and returns the path of the copy.
func Copied(t testing.TB, path string) string {
	t.Helper()
	b := Killed(t, path)
	to := filepath.Join(t.TempDir(), "copy.db")
	require.NoError(t, os.WriteFile(to, b, 0o600))
	return to
}
