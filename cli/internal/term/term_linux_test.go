package term

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestIsTerminal(t *testing.T) {
	assert.False(t, IsTerminal(new(strings.Builder)))
	for _, path := range []string{filepath.Join(t.TempDir(), "file"), os.DevNull} {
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

// The streams belong to the caller of cli.Run, who may rely on deadlines, or on Close to end a Read.
func TestIsTerminal_KeepsAPipeNonblocking(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()
	assert.False(t, IsTerminal(r))

	defer time.AfterFunc(10*time.Second, func() { w.Close() }).Stop() // ends a Read that blocks
	require.NoError(t, r.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	_, err = r.Read(make([]byte, 1))
	assert.ErrorIs(t, err, os.ErrDeadlineExceeded)
}
