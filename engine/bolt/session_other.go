//go:build !linux

package bolt

import (
	"errors"
	"os"
	"time"
)

// bootID is unknown on this system, so a file that was not closed always gets a full check.
func bootID() uint64 { return 0 }

// changeTime is not implemented on this system.
func changeTime(*os.File) (time.Time, error) { return time.Time{}, errors.ErrUnsupported }
