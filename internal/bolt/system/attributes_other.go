//go:build !linux

package system

import (
	"os"
	"time"
)

// KeepAccessTime is not implemented on this system.
func KeepAccessTime(*os.File) {}

// HasAttributes always returns true. The check for extended attributes is not implemented on this
// system, so every file is assumed to have some.
func HasAttributes(*os.File) bool { return true }

// ChangeTime returns the zero time, because it is not implemented on this system.
func ChangeTime(os.FileInfo) time.Time { return time.Time{} }
