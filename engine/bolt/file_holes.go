package bolt

import (
	"fmt"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// A restore or a copy leaves holes in place of a file's free pages and its journal. Writing to a
// hole needs new space, so they must be allocated before the disk is full.

// An allocator allocates disk space for the range [from, to) of a file, like system.Allocate.
type allocator = func(f *os.File, from, to int64) error

// fillHoles allocates the holes in some ranges of f. If that would take most of the disk's free
// space, which new data needs more, it allocates nothing and returns an error.
func fillHoles(f *os.File, allocate allocator, ranges ...[2]int64) error {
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
func fillRange(f *os.File, from, to int64, allocate allocator) error {
	for from = system.NextHoleStart(f, from); from < to; from = system.NextHoleStart(f, from) {
		next := min(from+maxReserve, to)
		if err := allocate(f, from, next); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// fillHoles allocates the holes of the file, or else only the journal's. If these do not fit either,
// the journal is not used: a write to a hole would fail on a full disk, and stop the engine (R6).
func (o *opening) fillHoles() {
	e := o.e
	err := fillHoles(e.file, e.opt.seams.allocate, [2]int64{0, o.found.end})
	if !atomicfile.IsFull(err) {
		return
	}
	e.opt.logger.Warn("no disk space to allocate the holes of a copied or restored file, so deletes may fail once the disk is full; vacuum the file, or free space on the disk and open it again", "file", e.path, "error", err)
	if e.unjournaled {
		return
	}
	err = fillHoles(e.file, e.opt.seams.allocate, o.found.journal.records()...)
	if atomicfile.IsFull(err) {
		e.opt.logger.Warn(noSpaceForJournal, "file", e.path)
		e.unjournaled = true
	}
}
