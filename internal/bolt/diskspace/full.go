package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// WithErrDiskFull makes err, which must not be nil, match engine.ErrDiskFull if it was caused by a
// full disk. It returns other errors unchanged.
func WithErrDiskFull(err error) error {
	if atomicfile.IsFull(err) || FullAtWrite(err) {
		return fmt.Errorf("%w: %w", engine.ErrDiskFull, err)
	}
	return err
}

// FullAtWrite reports whether err means that bbolt found the disk full outside of a sync. bbolt
// reports that in two ways. A failed write returns an *fs.PathError from package os, whose
// operation tells it from a failed sync. A failure to grow the file returns an error that contains
// its cause only as text.
func FullAtWrite(err error) bool {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		writing := path.Op == "write" || path.Op == "truncate"
		return writing && atomicfile.IsFull(path.Err)
	}
	if FullAtMap(err) {
		return true
	}
	growing := strings.HasPrefix(err.Error(), "file resize error: ")
	return growing && atomicfile.EndsFull(err.Error())
}

// FullAtMap reports whether err means that the disk had no space for a file as long as its new map,
// which only Windows needs. bbolt is then left without a map.
func FullAtMap(err error) bool {
	text := strings.TrimPrefix(err.Error(), "mmap allocate error: ")
	return strings.HasPrefix(text, "truncate: ") && atomicfile.EndsFull(text)
}
