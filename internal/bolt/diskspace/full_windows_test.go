package diskspace

import (
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/windows"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

func TestWindows_FullDisk(t *testing.T) {
	for _, code := range []error{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED} {
		assert.True(t, FullAtWrite(&fs.PathError{Op: "write", Err: code}), code)
		assert.False(t, FullAtWrite(&fs.PathError{Op: "sync", Err: code}), code)
		assert.True(t, FullAtMap(fmt.Errorf("truncate: %s", &fs.PathError{Op: "truncate", Err: code})), code)
	}
	assert.False(t, atomicfile.IsFull(windows.ERROR_ACCESS_DENIED))
}
