package bolt

import (
	"fmt"
	"os"
	"syscall"
)

// A restore or a copy leaves holes in place of a file's free pages and its journal. Writing to a
// hole needs new space, so they must be allocated before the disk is full.

// fillHoles allocates the holes of f before the offset end. If that would take most of the disk's
// free space, which new data needs more, it allocates nothing and returns an error.
func fillHoles(f *os.File, end int64, s *seams) error {
	missing := unallocated(f)
	if missing == 0 || nextHole(f, 0) >= end {
		return nil
	}
	needs := missing + min(missing, leastDiskFree)
	if free, size := diskSpace(f); size > 0 && free < needs {
		return fmt.Errorf("%w: the holes need %d MB", syscall.ENOSPC, needs>>20+1)
	}
	return fillRange(f, 0, end, s)
}

// fillRange allocates the holes of f in the range [from, to). It takes one piece at a time, because
// xfs needs as much free space as a piece is long, even if most of it is already allocated.
func fillRange(f *os.File, from, to int64, s *seams) error {
	for from = nextHole(f, from); from < to; from = nextHole(f, from) {
		next := min(from+maxReserve, to)
		if err := s.allocate(f, from, next); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// fillHoles allocates the holes of the file, or records that the disk has no space for that.
func (o *opening) fillHoles() {
	e := o.e
	err := fillHoles(e.file, o.found.end, &e.opt.seams)
	o.sparse = fullDisk(err)
	if o.sparse {
		e.opt.logger.Warn("no disk space to allocate the holes of a copied or restored file, so deletes may fail once the disk is full; vacuum the file, or free space on the disk and open it again", "file", e.path, "error", err)
	}
}

// journalLacksSpace reports whether the journal has holes that cannot be allocated. A write to one
// would fail on a full disk, and stop the engine (R6).
func (o *opening) journalLacksSpace() bool {
	if !o.sparse {
		return false
	}
	for _, part := range o.found.journal.records() {
		if fullDisk(fillRange(o.e.file, part[0], part[1], &o.e.opt.seams)) {
			return true
		}
	}
	return false
}
