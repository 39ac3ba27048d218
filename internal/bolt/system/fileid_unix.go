//go:build unix

package system

import (
	"errors"
	"os"
	"syscall"
)

// FileID identifies a file while it is open.
type FileID struct {
	dev, ino uint64
	links    uint64 // number of hard links
}

// IDOf returns the identity of the file that info describes.
func IDOf(info os.FileInfo) FileID {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return FileID{uint64(s.Dev), uint64(s.Ino), uint64(s.Nlink)}
	}
	return FileID{}
}

// IsAt reports whether path refers to the file and the file has at least size bytes.
func (id *FileID) IsAt(path string, size int64) bool {
	at, has, err := lookUp(path)
	if err != nil {
		return false
	}
	sameInode := at.dev == id.dev && at.ino == id.ino
	return sameInode && at.Linked(id) && has >= size
}

// Linked reports whether the file still has a name in some directory. before is the FileID from
// when the file was opened. If before has no links either, the file system does not count links,
// and Linked returns true.
func (id FileID) Linked(before *FileID) bool { return id.links > 0 || before.links == 0 }

// Links returns the file's number of hard links, or 0 if the file system does not count them.
func (id FileID) Links() uint64 { return id.links }

// IsMissingPath reports whether err, from a stat of a path, means that no file can be opened there.
func IsMissingPath(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
}
