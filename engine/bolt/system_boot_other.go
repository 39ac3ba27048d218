//go:build !linux

package bolt

import (
	"os"
	"time"
)

// bootID is unknown on this system, so a file that was not closed always gets a full check.
func bootID() uint64 { return 0 }

// changeTime returns the zero time, because it is not implemented on this system.
func changeTime(os.FileInfo) time.Time { return time.Time{} }
