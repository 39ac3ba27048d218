//go:build !unix

package system

import (
	"errors"
	"io/fs"
	"os"
)

// FileID identifies a file while it is open. Windows does not allow an open file, or a directory
// above it, to be removed or renamed.
type FileID struct{ info os.FileInfo }

// IDOf returns the identity of the file that info describes.
func IDOf(info os.FileInfo) FileID { return FileID{info} }

// IsAt reports whether path refers to the file and the file has at least size bytes.
func (id *FileID) IsAt(path string, size int64) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() >= size && os.SameFile(info, id.info)
}

// Linked reports whether the file still has a name in some directory. It always returns true,
// because this system provides no link count.
func (id FileID) Linked(*FileID) bool { return true }

// Links returns 0, which means that the number of hard links is unknown. The number is needed only
// on systems where an open file can be replaced.
func (id FileID) Links() uint64 { return 0 }

// IsMissingPath reports whether err, from a stat of a path, means that no file can be opened there.
func IsMissingPath(err error) bool { return errors.Is(err, fs.ErrNotExist) }
