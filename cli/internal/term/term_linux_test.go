package term

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestIsTerminal(t *testing.T) {
	assert.False(t, IsTerminal(new(strings.Builder)))
	for _, path := range []string{filepath.Join(t.TempDir(), "file"), os.DevNull, "/dev/zero"} {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		require.NoError(t, err)
		assert.False(t, IsTerminal(f), path)
		require.NoError(t, f.Close())
	}
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no pseudoterminal: %v", err)
	}
	defer terminal.Close()
	assert.True(t, IsTerminal(terminal))
}
