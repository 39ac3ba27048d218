package journal

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHandle_UseCache(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "ring"))
	require.NoError(t, err)
	direct, err := os.Open(f.Name()) // A write through it would fail.
	require.NoError(t, err)
	h := &Handle{File: f, direct: direct}
	h.UseCache()
	_, err = h.WriteAt(make([]byte, Align), 0)
	require.NoError(t, err)
	require.NoError(t, h.Close())
}
