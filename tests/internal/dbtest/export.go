package dbtest

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// Reimport exports a file and returns the path of a new one that has imported it.
func Reimport[S any](t *testing.T, path string, k savepoint.Kind[S]) string {
	t.Helper()
	imported := filepath.Join(t.TempDir(), "imported.db")
	var lines, out bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &lines, &out, cli.Kind(k)), "%s", &out)
	require.Zero(t, cli.Run(t.Context(), []string{"import", imported}, &lines, &out, &out, cli.Kind(k)), "%s", &out)
	return imported
}
