//go:build !unix

package host

import "time"

// CPUTime returns 0, because this system does not report the time.
func CPUTime() time.Duration { return 0 }
