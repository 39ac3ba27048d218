package diskspace

import (
	"fmt"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// A restore or a copy leaves holes in place of a file's free pages and its journal. Writing to a
// hole needs new space, so they must be allocated before the disk is full.

// An Allocator allocates disk space for the range [from, to) of a file, like system.Allocate.
type Allocator = func(f *os.File, from, to int64) error

// FillHoles allocates the holes in some ranges of f. If that would take most of the disk's free
// space, which new data needs more, it allocates nothing and returns an error.
func FillHoles(f *os.File, allocate Allocator, ranges ...[2]int64) error {
	most := system.Unallocated(f)
	if most == 0 {
		return nil
	}
	var missing int64
	for _, r := range ranges {
		missing += holeBytes(f, r[0], r[1])
	}
	missing = min(missing, most)
	needs := missing + min(missing, leastDiskFree)
	if free, size := system.DiskSpace(f); size > 0 && free < needs {
		return fmt.Errorf("%w: the holes need %d MB", syscall.ENOSPC, needs>>20+1)
	}
	for _, r := range ranges {
		if err := fillRange(f, r[0], r[1], allocate); err != nil {
			return err
		}
	}
	return nil
}

// holeBytes returns the size of the holes of f in the range [from, to).
func holeBytes(f *os.File, from, to int64) (n int64) {
	for from = system.NextHoleStart(f, from); from < to; from = system.NextHoleStart(f, from) {
		end := max(system.HoleEnd(f, from), from+1) // so that the loop always advances
		end = min(end, to)
		n += end - from
		from = end
	}
	return n
}

// fillRange allocates the holes of f in the range [from, to). It takes one piece at a time, because
// xfs needs as much free space as a piece is long, even if most of it is already allocated.
func fillRange(f *os.File, from, to int64, allocate Allocator) error {
	for from = system.NextHoleStart(f, from); from < to; from = system.NextHoleStart(f, from) {
		next := min(from+MaxReserve, to)
		if err := allocate(f, from, next); err != nil {
			return err
		}
		from = next
	}
	return nil
}
