//go:build unix && !linux

package system

import "syscall"

// lookUp returns the identity and the size of the file at path.
func lookUp(path string) (id FileID, size int64, err error) {
	var s syscall.Stat_t
	err = syscall.Stat(path, &s)
	return FileID{uint64(s.Dev), uint64(s.Ino), uint64(s.Nlink)}, s.Size, err
}
