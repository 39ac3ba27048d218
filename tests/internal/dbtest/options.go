package dbtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
)

// WriteConfig creates a configuration file with the given text, and returns its path.
func WriteConfig(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "savepoint.json")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// KeyFile creates a key file with the given key IDs, and returns its path.
func KeyFile(tb testing.TB, ids ...int) string {
	path := filepath.Join(tb.TempDir(), "savepoint.keys")
	WriteKeys(tb, path, ids...)
	return path
}

// WriteKeys writes a key file with the given key IDs to path. Each key is derived from its ID.
func WriteKeys(tb testing.TB, path string, ids ...int) {
	var text strings.Builder
	for _, id := range ids {
		fmt.Fprintf(&text, "%d %064x\n", id, id)
	}
	require.NoError(tb, os.WriteFile(path, []byte(text.String()), 0o600))
}

// OutsideIn returns options with the key store, archive and mirror under dir.
func OutsideIn(dir string) *savepoint.Options {
	return &savepoint.Options{KeyStore: keystore.Dir(filepath.Join(dir, "keys")), Archive: archive.Dir(filepath.Join(dir, "archive")),
		Mirrors: []mirror.Mirror{mirror.Dir(filepath.Join(dir, "mirror"))}}
}
