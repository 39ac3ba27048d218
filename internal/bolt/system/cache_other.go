//go:build !linux

package system

import (
	"errors"
	"os"
)

// ReadDisk is not implemented on this system.
func ReadDisk(*os.File, int64, []byte) error { return errors.ErrUnsupported }

// StartWriting is not implemented on this system: the next sync writes everything.
func StartWriting(*os.File, int64, int64) {}
