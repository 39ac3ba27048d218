package unwritten

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// Heal ensures that writes to the file reach the disk; the package comment explains why they
// may not. Every Open for writing needs it, because a write that fails during Open or Close leaves
// the file marked as closed.
func Heal(f *os.File, sync func(*os.File) error, log *slog.Logger) error {
	r, err := Reset(f)
	if err != nil || r.Rewritten > 0 { // After an error, the sync keeps the next Open from getting it again.
		err = cmp.Or(err, sync(f))
	}
	if atomicfile.IsFull(err) {
		err = fmt.Errorf("%w: %w", engine.ErrDiskFull, err)
	}
	if errors.Is(err, ErrDropped) {
		return fmt.Errorf("write the file's cached pages to the disk: %w: check the disk; if the file is then corrupt, restore a backup", err)
	}
	if err != nil {
		return fmt.Errorf("write the file's cached pages to the disk: %w: check the disk and try again; before you unmount it or restart the host, copy the file to another disk, because the page cache may hold the only copy of some data", err)
	}
	if r.Rewritten > 0 {
		log.Warn("an earlier write to the disk failed, and left pages only in the page cache; wrote them again, so they are safe; check the disk", "file", f.Name(), "bytes", r.Rewritten)
	}
	return nil
}
