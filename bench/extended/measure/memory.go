package measure

import (
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

// Memory is the resident memory of the process in bytes. It is zero if the system does not report it.
type Memory struct {
	Own    int64 // the heap, the stacks and other anonymous memory
	Mapped int64 // mapped pages of files, which the system can reclaim
}

func resident() Memory { return Memory{status("RssAnon:"), status("RssFile:")} }

// A memoryWatch samples the process's memory to find its peaks.
type memoryWatch struct {
	quit, ended  chan struct{}
	before, most Memory
}

func watchMemory() *memoryWatch {
	w := &memoryWatch{quit: make(chan struct{}), ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		for {
			now := resident()
			w.most = Memory{max(w.most.Own, now.Own), max(w.most.Mapped, now.Mapped)}
			select {
			case <-w.quit:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return w
}

// watchGrowth returns unused memory to the system, and measures only the increase from then on.
func watchGrowth() *memoryWatch {
	runtime.GC() // an object that contains a sync.Pool, such as the previous database, survives two collections
	runtime.GC()
	debug.FreeOSMemory()
	w := watchMemory()
	w.before = resident()
	return w
}

// end stops the measurement and returns the peaks.
func (w *memoryWatch) end() Memory {
	close(w.quit)
	<-w.ended
	return Memory{max(0, w.most.Own-w.before.Own), max(0, w.most.Mapped-w.before.Mapped)}
}

func status(name string) int64 {
	b, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return n << 10
		}
	}
	return 0
}
