package system

import (
	"errors"
	"io/fs"
	"os"
)

// StillAt reports whether path still refers to the open file f. The file may have been renamed,
// removed or replaced between being opened and being locked. Without this check, another process
// could lock a different file at the same path, and both processes would write.
func StillAt(path string, f *os.File) (bool, error) {
	at, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return SameFile(at, f)
}

// SameFile reports whether info describes the open file f.
func SameFile(info os.FileInfo, f *os.File) (bool, error) {
	open, err := f.Stat()
	return err == nil && os.SameFile(info, open), err
}
