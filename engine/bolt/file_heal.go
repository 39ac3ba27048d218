package bolt

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/unwritten"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// healUnwritten ensures that writes to the file reach the disk; the package comment explains why they
// may not. Every Open for writing needs it, because a write that fails during Open or Close leaves
// the file marked as closed.
func healUnwritten(f *os.File, sync func(*os.File) error, log *slog.Logger) error {
	r, err := unwritten.Reset(f)
	if err != nil || r.Rewritten > 0 { // After an error, the sync keeps the next Open from getting it again.
		err = cmp.Or(err, sync(f))
	}
	if atomicfile.IsFull(err) {
		err = fmt.Errorf("%w: %w", engine.ErrDiskFull, err)
	}
	if errors.Is(err, unwritten.ErrDropped) {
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

// healMeta ensures that the current meta page is on the disk. After a failed sync in an earlier
// process, it may exist only in the page cache, and losing it would lose everything written from
// now on. healMeta rewrites the page only if the disk has different bytes or cannot be read,
// because a power failure can destroy a page that is being written, and this may be the only intact
// one.
func healMeta(f *os.File, latest *pagecheck.Meta, o *config) (written bool, err error) {
	there := make([]byte, len(latest.Raw))
	if err := o.seams.readDisk(f, latest.At, there); err != nil || !bytes.Equal(there, latest.Raw[:]) {
		if _, err := f.WriteAt(latest.Raw[:], latest.At); err != nil {
			return false, fmt.Errorf("rewrite the meta page of %s: %w", f.Name(), err)
		}
		written = true
	}
	if err := o.seams.syncFile(f); err != nil {
		return written, fmt.Errorf("rewrite the meta page of %s: %w", f.Name(), err)
	}
	return written, nil
}
