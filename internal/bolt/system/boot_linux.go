package system

import (
	"hash/fnv"
	"os"
	"sync"
)

// BootID returns a number that changes when the host restarts, or 0 if it is unknown.
func BootID() uint64 { return bootID() }

var bootID = sync.OnceValue(func() uint64 {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(id) == 0 {
		return 0
	}
	h := fnv.New64a()
	h.Write(id)
	return h.Sum64()
})
