//go:build unix

package bolt

import (
	"errors"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// fileID identifies a file while it is open.
type fileID struct {
	dev, ino uint64
	links    uint64 // number of hard links
}

func idOf(info os.FileInfo) fileID {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return fileID{uint64(s.Dev), uint64(s.Ino), uint64(s.Nlink)}
	}
	return fileID{}
}

// replaceable reports whether a file can be replaced while it is open.
const replaceable = true

// keepOwner gives f the same owner and permissions as the file that other describes.
func keepOwner(f *os.File, other os.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if uid, gid, differs := atomicfile.OtherOwner(info, other); differs {
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	return f.Chmod(other.Mode().Perm())
}

// isAt reports whether path refers to the file and the file has at least size bytes.
func (id *fileID) isAt(path string, size int64) bool {
	at, has, err := lookUp(path)
	if err != nil {
		return false
	}
	sameInode := at.dev == id.dev && at.ino == id.ino
	return sameInode && at.linked(id) && has >= size
}

// linked reports whether the file still has a name in some directory. before is the fileID from
// when the file was opened. If before has no links either, the file system does not count links,
// and linked returns true.
func (id fileID) linked(before *fileID) bool { return id.links > 0 || before.links == 0 }

// names returns the file's number of hard links, or 0 if the file system does not count them.
func (id fileID) names() uint64 { return id.links }

// isMissingPath reports whether err, from a stat of a path, means that no file can be opened there.
func isMissingPath(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
}
