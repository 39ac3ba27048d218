//go:build unix

package unixsocket

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func longDir(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 150))
	require.NoError(t, os.Mkdir(dir, 0o700))
	return dir
}

func TestListen(t *testing.T) {
	for name, path := range map[string]string{
		"short":          filepath.Join(t.TempDir(), "s"),
		"long directory": filepath.Join(longDir(t), "s"),
		"long name":      filepath.Join(longDir(t), strings.Repeat("n", 150)),
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 { // The second socket replaces the first.
				l, err := Listen(path)
				require.NoError(t, err)
				c, err := Dial(t.Context(), path)
				require.NoError(t, err)
				c.Close()
				l.Close()
			}
			info, err := os.Lstat(path)
			require.NoError(t, err)
			assert.Equal(t, fs.ModeSocket|0o600, info.Mode())
			entries, err := os.ReadDir(filepath.Dir(path))
			require.NoError(t, err)
			assert.Len(t, entries, 1)
		})
	}
}

func TestListen_KeepsOtherFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	_, err := Listen(path)
	require.ErrorContains(t, err, "move or remove it")
}

// Systems other than Linux also listen through a link.
func TestWithLink(t *testing.T) {
	path := filepath.Join(longDir(t), "s")
	var used string
	require.NoError(t, withLink(path, func(address string) error {
		used = address
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: address, Net: "unix"})
		if err != nil {
			return err
		}
		l.SetUnlinkOnClose(false)
		return l.Close()
	}))
	assert.FileExists(t, path)
	assert.NoDirExists(t, filepath.Dir(filepath.Dir(used)))
}
