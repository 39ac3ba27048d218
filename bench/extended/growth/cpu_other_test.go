//go:build !unix

package growth

import "time"

// cpuTime is not implemented here; costOf skips the benchmarks.
func cpuTime() time.Duration { return 0 }
