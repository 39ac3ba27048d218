package system

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWindows_DiskSpace(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "game.db"))
	require.NoError(t, err)
	defer f.Close()
	free, size := DiskSpace(f)
	assert.Positive(t, free)
	assert.GreaterOrEqual(t, size, free)
}
