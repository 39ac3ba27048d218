//go:build !linux

package system

import (
	"errors"
	"os"
)

// OpenWatch exists on Linux only.
type OpenWatch struct{}

// WatchOpens returns errors.ErrUnsupported on this system.
func WatchOpens(*os.File, func(opened, closed int), func()) (*OpenWatch, error) {
	return nil, errors.ErrUnsupported
}

// Stop does nothing on this system.
func (*OpenWatch) Stop() {}

// OpenElsewhere returns false, because this system does not report who has a file open.
func (*OpenWatch) OpenElsewhere(string) bool { return false }
