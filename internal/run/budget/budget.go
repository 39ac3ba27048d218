// Package budget fits the default sizes of the cache and the buffers to the memory that the process
// may use. That is the lower of GOMEMLIMIT and the limit of the process's cgroup.
package budget

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// A Share is a part of the process's memory. All databases use it together, each through a [Claim].
type Share struct {
	parts   int64        // in 32nds of the memory
	held    atomic.Int64 // bytes, by all claims
	holders atomic.Int64 // claims that hold any
}

// The shares. The buffers are rarely full at the same time. What remains is for checkpoints and for
// the application.
var (
	Cache     = &Share{parts: 9} // includes the room for garbage
	Memtable  = &Share{parts: 2} // up to twice as much during a checkpoint
	Queue     = &Share{parts: 1}
	Backup    = &Share{parts: 4}
	ReadAhead = &Share{parts: 4} // only while a backup is restored or checked
)

// leastLimit replaces any lower limit, under which the buffers would be too small to be useful.
const leastLimit = 64 << 20

// AtMost returns the share in bytes, or most if that is less or the memory is not limited.
func (s *Share) AtMost(most int64) int64 {
	return min(most, max(processLimit(), leastLimit)/32*s.parts)
}

// processLimit returns the memory that the process may use, or math.MaxInt64.
func processLimit() int64 {
	limit := cgroupLimit()
	if heap := debug.SetMemoryLimit(-1); heap == 0 || heap != ownHeapLimit.Load() {
		limit = min(limit, heap)
	}
	return limit
}

// smallContainer is the size below which LimitHeap acts.
const smallContainer = 2 << 30

var ownHeapLimit atomic.Int64 // the limit that LimitHeap has set, or 0

// LimitHeap sets the runtime's soft memory limit to three quarters of a small container, and returns
// that limit. It does nothing and returns 0 if the process has a soft limit, if GOMEMLIMIT is "off",
// or if it has acted before.
//
// Smaller defaults are not enough. The last transaction of a checkpoint holds a page on the heap for
// each machine that has moved. If a collection ends just then, the collector lets the heap grow to
// twice that peak. The remaining quarter is for the memtable and the file's pages.
func LimitHeap() int64 {
	container := cgroupLimit()
	if container >= smallContainer || os.Getenv("GOMEMLIMIT") != "" || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return 0
	}
	limit := container / 4 * 3
	if !ownHeapLimit.CompareAndSwap(0, limit) {
		return 0
	}
	debug.SetMemoryLimit(limit)
	return limit
}

var cgroupLimit = sync.OnceValue(func() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil { // There is no limit, or the system has no cgroups.
		return math.MaxInt64
	}
	return int64(min(limit, math.MaxInt64))
})
