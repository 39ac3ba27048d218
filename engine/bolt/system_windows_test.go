package bolt

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"
)

func TestWindows_FullDisk(t *testing.T) {
	for _, code := range []error{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED} {
		assert.True(t, fullAtWrite(&fs.PathError{Op: "write", Err: code}), code)
		assert.False(t, fullAtWrite(&fs.PathError{Op: "sync", Err: code}), code)
		assert.True(t, fullAtMap(fmt.Errorf("truncate: %s", &fs.PathError{Op: "truncate", Err: code})), code)
	}
	assert.False(t, fullDisk(windows.ERROR_ACCESS_DENIED))
}

func TestWindows_DiskSpace(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "game.db"))
	require.NoError(t, err)
	defer f.Close()
	free, size := diskSpace(f)
	assert.Positive(t, free)
	assert.GreaterOrEqual(t, size, free)
}
