//go:build !unix

package bolt

import (
	"errors"
	"io/fs"
	"os"
)

// fileID identifies a file while it is open. Windows does not allow an open file, or a directory
// above it, to be removed or renamed.
type fileID struct{ info os.FileInfo }

func idOf(info os.FileInfo) fileID { return fileID{info} }

// replaceable reports whether a file can be replaced while it is open.
const replaceable = false

// keepOwner does nothing, because files are never replaced on this system.
func keepOwner(*os.File, os.FileInfo) error { return nil }

// isAt reports whether path refers to the file and the file has at least size bytes.
func (id *fileID) isAt(path string, size int64) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() >= size && os.SameFile(info, id.info)
}

// linked reports whether the file still has a name in some directory. It always returns true,
// because this system provides no link count.
func (id fileID) linked(*fileID) bool { return true }

// names returns 0, which means that the number of hard links is unknown. The number is needed only
// on systems where an open file can be replaced.
func (id fileID) names() uint64 { return 0 }

// isMissingPath reports whether err, from a stat of a path, means that no file can be opened there.
func isMissingPath(err error) bool { return errors.Is(err, fs.ErrNotExist) }
