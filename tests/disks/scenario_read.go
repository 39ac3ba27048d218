//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint"
)

// failRead lets reads fail while the games are read, and during Open.
func failRead() {
	s := start()
	must(s.play(100, 8000))
	must(s.Close())

	s = start()
	time.Sleep(10 * time.Second) // Background work after the start would read the file again.
	evict(64 << 10)
	faults().reads.Store(true)
	err := s.has(readLedger())
	faults().reads.Store(false)
	expect(errors.Is(err, savepoint.ErrStopped) && strings.Contains(err.Error(), "I/O error"), "reading the games returns %v", err)
	expect(s.wantsRestart(), "the liveness probe passes, although every move fails")
	_ = s.Close() // It may report the same error.

	evict(0)
	faults().reads.Store(true)
	_, err = open(dbPath, savepoint.Options{})
	faults().reads.Store(false)
	expectDiskError(err)
	expect(!errors.Is(err, savepoint.ErrCorrupt), "Open calls the file corrupt: %v", err)

	// The stopped database has left the file mapped, so this process cannot unmount the disk.
	must(holds(dbPath, readLedger(), savepoint.Options{}))
}

// evict removes the database from the page cache, from an offset on, although it is mapped.
func evict(from int64) {
	f := get(os.Open(dbPath))
	defer f.Close()
	size := uintptr(get(f.Stat()).Size())
	for line := range strings.Lines(string(get(os.ReadFile("/proc/self/maps")))) {
		if !strings.Contains(line, dbPath) {
			continue
		}
		var start, end uintptr
		get(fmt.Sscanf(line, "%x-%x", &start, &end))
		_, _, errno := unix.Syscall(unix.SYS_MADVISE, start, min(end-start, size), unix.MADV_DONTNEED)
		expect(errno == 0, "madvise: %v", errno)
	}
	unix.Sync()
	must(unix.Fadvise(int(f.Fd()), from, 0, unix.FADV_DONTNEED))
}
