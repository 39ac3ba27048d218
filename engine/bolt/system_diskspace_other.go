//go:build !linux && !darwin && !freebsd && !windows

package bolt

import "os"

// diskSpace returns 0: the size of the disk is not known on this system.
func diskSpace(*os.File) (free, size int64) { return 0, 0 }
