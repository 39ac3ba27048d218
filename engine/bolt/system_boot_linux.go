package bolt

import (
	"hash/fnv"
	"os"
	"sync"
	"syscall"
	"time"
)

// bootID returns a number that changes when the host restarts, or 0 if it is unknown.
var bootID = sync.OnceValue(func() uint64 {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(id) == 0 {
		return 0
	}
	h := fnv.New64a()
	h.Write(id)
	return h.Sum64()
})

// changeTime returns when the file's content or attributes last changed. Unlike the modification
// time, it cannot be set by the program that copies a file.
func changeTime(info os.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}
