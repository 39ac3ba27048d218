package watch

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// Name tracks the path at which the next Open must find the file. A file that is removed,
// renamed or replaced while it is open can still be written, but a process that opens the path
// later would see none of those writes. Each write is therefore acknowledged only after checking
// that the path still refers to the file.
//
// The path may be a symbolic link. It is absolute, so it does not depend on the working directory.
// Code that deliberately replaces the file calls Keep again, while holding all the locks under
// which writes are acknowledged.
type Name struct {
	Path   string
	file   *os.File
	id     system.FileID // identifies file
	Log    *slog.Logger
	Size   atomic.Int64 // a lower bound on the file's size
	unseen atomic.Bool  // a stat of the path has failed, and that was logged
}

// Keep records f as the file that must stay at path.
func (n *Name) Keep(path string, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if n.Path, err = filepath.Abs(path); err != nil {
		return err
	}
	n.file = f
	n.id = system.IDOf(info)
	return nil
}

// Check returns the reason why the next Open would not find the file, or nil if it would. It costs
// one system call.
func (n *Name) Check() error {
	if n.id.IsAt(n.Path, n.Size.Load()) { // load the size first, because it only grows
		return nil
	}
	return n.diagnose()
}

// diagnose is the slow path of check. It works out what happened to the file, and returns an error
// that describes it. Sometimes the path cannot be examined, for example because a directory's
// permissions have changed or a network is down. That does not show that the file is gone, so
// diagnose returns nil as long as the file still has a hard link.
func (n *Name) diagnose() error {
	least := n.Size.Load()
	open, err := n.file.Stat()
	if err != nil {
		return fmt.Errorf("%s cannot be found: %w", n.Path, err)
	}
	at, err := os.Stat(n.Path)
	stillAtPath := err == nil && os.SameFile(at, open)
	linked := system.IDOf(open).Linked(&n.id)
	switch {
	case stillAtPath && open.Size() < least:
		return fmt.Errorf("%s was truncated to %d of %d bytes", n.Path, open.Size(), least)
	case stillAtPath && linked: // the file system has changed its inode number
		return nil
	case stillAtPath: // through a bind mount or a descriptor
		return fmt.Errorf("%s was removed", n.Path)
	case err == nil && linked:
		return fmt.Errorf("%s is now a different file; the database file that is in use was moved to %s", n.Path, n.currentPath())
	case err == nil:
		return fmt.Errorf("%s was replaced by another file", n.Path)
	case !linked:
		return fmt.Errorf("%s was removed", n.Path)
	case system.IsMissingPath(err):
		return fmt.Errorf("%s was renamed to %s", n.Path, n.currentPath())
	}
	if !n.unseen.Swap(true) {
		n.Log.Warn("cannot stat the file's path; writing continues, but the next Open may not find the file; check the path and its permissions", "file", n.Path, "error", err)
	}
	return nil
}

// currentPath returns the current path of the open file for an error message, or "another path" if
// the system does not report it.
func (n *Name) currentPath() string {
	at, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", n.file.Fd()))
	if err == nil && !strings.HasSuffix(at, " (deleted)") {
		return at
	}
	return "another path"
}
