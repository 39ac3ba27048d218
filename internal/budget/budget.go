// Package budget fits the default sizes of the cache and the buffers to the memory that the process
// may use. That is the lower of GOMEMLIMIT and the limit of the process's cgroup.
package budget

import (
	"math"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// A Share is a part of the process's memory, in 32nds.
type Share int64

// The shares of one database. The buffers are rarely full at the same time. What remains is for
// checkpoints and for the application.
const (
	Cache    Share = 9 // includes the room for garbage
	Memtable Share = 2 // up to twice as much during a checkpoint
	Queue    Share = 1
	Backup   Share = 4
)

// leastLimit replaces any lower limit, under which the buffers would be too small to be useful.
const leastLimit = 64 << 20

// AtMost returns the share in bytes, or most if that is less or the memory is not limited.
func (s Share) AtMost(most int64) int64 {
	limit := min(debug.SetMemoryLimit(-1), cgroupLimit())
	return min(most, max(limit, leastLimit)/32*int64(s))
}

var cgroupLimit = sync.OnceValue(func() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil { // There is no limit, or the system has no cgroups.
		return math.MaxInt64
	}
	return int64(min(limit, math.MaxInt64))
})
