//go:build !linux && !darwin && !freebsd && !windows

package system

import "os"

// DiskSpace returns 0: the size of the disk is not known on this system.
func DiskSpace(*os.File) (free, size int64) { return 0, 0 }
