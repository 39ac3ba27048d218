//go:build !linux

package system

import (
	"os"
	"time"
)

// KeepAccessTime is not implemented on this system.
func KeepAccessTime(*os.File) {}

// KeepAttributes does nothing, because it is not implemented on this system.
func KeepAttributes(_, _ *os.File) error { return nil }

// ChangeTime returns the zero time, because it is not implemented on this system.
func ChangeTime(os.FileInfo) time.Time { return time.Time{} }
