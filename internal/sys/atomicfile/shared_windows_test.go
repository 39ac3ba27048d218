package atomicfile_test

import (
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// Another program has the directory open, and shares it only with readers.
func TestWindows_DirectoryHeldByReader(t *testing.T) {
	dir := t.TempDir()
	name, err := syscall.UTF16PtrFromString(dir)
	if err != nil {
		t.Fatal(err)
	}
	held, err := syscall.CreateFile(name, syscall.GENERIC_READ, syscall.FILE_SHARE_READ, nil, syscall.OPEN_EXISTING, syscall.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.CloseHandle(held)
	if err := atomicfile.Mkdir(filepath.Join(dir, "keys")); err != nil {
		t.Error("Mkdir:", err)
	}
	if err := atomicfile.Write(filepath.Join(dir, "key"), func(io.Writer) error { return nil }); err != nil {
		t.Error("Write:", err)
	}
	if err := atomicfile.Remove(filepath.Join(dir, "key")); err != nil {
		t.Error("Remove:", err)
	}
}
