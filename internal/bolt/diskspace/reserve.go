package diskspace

import (
	"fmt"
	"os"
	"runtime"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// Reserve is disk space that only deletes and checkpoints may use. Both need some space before they
// can free any, so without a reserve they would fail on a full disk. The reserve consists of the
// file's free pages, and of space that is preallocated after the last page, where bbolt puts new
// pages. It is large enough to checkpoint the journal and then run deletes.
//
// While the reserve is too small, all other steps are rejected. Space that deletes free counts
// toward the reserve, so those steps are accepted again once enough has been deleted.
//
// Only Linux preallocates. On other systems the disk's free space serves as the reserve, although
// other programs can take it. If that is unknown, or a Linux file system cannot preallocate, there
// is no reserve, and a transaction simply fails when the disk is full.
type Reserve struct {
	file     *os.File
	allocate Allocator
	space    func(f *os.File) (free, size int64) // may be nil

	mu        sync.Mutex
	end       int64 // offset at which the pages end
	free      int64 // bytes of the free pages
	page      int64 // bytes of a page
	ring      int64 // bytes of the journals, whose pages no transaction copies
	Allocated int64 // disk space is allocated up to this offset
	none      bool  // the file system cannot preallocate
}

const (
	// The reserve covers the data that is still to be stored, plus at least an eighth of the size
	// of the file's pages. That eighth is clamped to these limits.
	minReserve = 256 << 10
	MaxReserve = 8 << 20
	// tailReserve is the part of the reserve that always lies after the last page. Each transaction
	// writes the free list to consecutive pages, and the free pages may not contain a long enough
	// run.
	tailReserve = 32 << 10
	// pagesCopied is the maximum number of pages that a checkpoint copies for each machine that it
	// changes: the pages with its head, its latest events and its latest snapshot.
	pagesCopied = 3
	// BytesOfMachine is the overhead of a new machine in the buckets, beyond the bytes of its
	// writes: keys, headers, and their entries in pages.
	BytesOfMachine = 512
)

// Init makes r the reserve of f. space returns the disk's free space and its size. It is nil if the
// free space does not serve as the reserve.
func (r *Reserve) Init(f *os.File, allocate Allocator, space func(f *os.File) (free, size int64)) {
	r.file, r.allocate, r.space = f, allocate, space
}

// Follow is called after each write transaction. It records the offset at which the pages end, the
// total size of the free pages, and the page size, and then tries to replenish the reserve.
func (r *Reserve) Follow(end, free, page int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end = end
	r.free = free
	r.page = page
	r.replenish(memtable.Unstored{})
}

// SetJournalBytes records how many bytes of the file the journal occupies, including any spare
// journal.
func (r *Reserve) SetJournalBytes(journals int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ring = journals
}

// Pages returns the bytes of the pages that are in use, and of the free ones, after the last
// transaction.
func (r *Reserve) Pages() (used, free int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end - r.free, r.free
}

// Content returns the size of the pages in use, excluding the journals.
func (r *Reserve) Content() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end - r.free - r.ring
}

// Full returns an error that matches engine.ErrDiskFull if the disk has no space for both the
// reserve and u, and nil otherwise. It is called before a group is committed, and u must include
// that group's steps. If there is an error, the steps that free no space are rejected with it.
func (r *Reserve) Full(u memtable.Unstored) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	diskFull := r.replenish(u)
	if !diskFull {
		return nil
	}
	return fmt.Errorf("%w: %w: the remaining space is reserved for deletes: delete data, or free space on the disk", engine.ErrDiskFull, engine.ErrNothingStored)
}

// FullWith is like Full, but also accounts for a new journal of the given size. A journal needs
// consecutive pages, which the free pages may not provide.
func (r *Reserve) FullWith(u memtable.Unstored, journal int64) error {
	_, free := r.Pages()
	u.Bytes += (journal + free) / 2 // the reserve counts bytes twice
	return r.Full(u)
}

// replenish preallocates the missing part of the reserve, and reports whether that failed because
// the disk is full. The caller holds mu.
func (r *Reserve) replenish(u memtable.Unstored) (diskFull bool) {
	want, size := r.target(u)
	if r.none {
		return r.lacksFreeSpace(want)
	}
	if r.Allocated >= want {
		return false
	}
	from := max(r.end, r.Allocated)
	to := want + size // allocate extra, to avoid a call for every group
	err := r.allocate(r.file, from, to)
	if atomicfile.IsFull(err) {
		to = want
		err = r.allocate(r.file, from, to)
	}
	if err == nil {
		r.Allocated = to
	}
	r.none = err != nil && !atomicfile.IsFull(err)
	if r.none {
		return r.lacksFreeSpace(want)
	}
	return atomicfile.IsFull(err)
}

// lacksFreeSpace reports whether the disk has too little free space for the pages to grow up to the
// offset want. The caller holds mu.
func (r *Reserve) lacksFreeSpace(want int64) bool {
	if r.space == nil {
		return false
	}
	if runtime.GOOS == "windows" { // The file is as long as its map, and all of it is allocated.
		if system.MapSizeFor(want) == system.MapSizeFor(r.end) {
			return false
		}
		info, err := r.file.Stat()
		free, size := r.space(r.file)
		return err == nil && size > 0 && free < system.MapSizeFor(want)-info.Size()
	}
	// APFS and ZFS need free space even to overwrite the journal, and a failure there stops writing.
	free, size := r.space(r.file)
	return size > 0 && free < want-r.end+min(leastDiskFree, size/64)
}

// target returns end, the file offset up to which disk space should be allocated in order to store
// u, and size, the part of that space that is meant for deletes. The estimate allows for two habits
// of bbolt. It leaves pages half full, so data can take twice its size. It also copies each page
// that a transaction changes, and frees the old page only afterwards. The caller holds mu.
func (r *Reserve) target(u memtable.Unstored) (end, size int64) {
	size = min(max((r.end-r.ring)/8, minReserve), MaxReserve)
	copied := min(u.Machines*pagesCopied*r.page, r.end-r.free-r.ring)
	list := r.free / r.page * 8
	needed := max(size, copied) + 2*u.Bytes + u.NewMachines*BytesOfMachine
	beyondFreePages := max(0, needed-r.free)
	return r.end + tailReserve + list + beyondFreePages, size
}

// CanStore reports whether the disk has space to checkpoint u, in a file whose pages have the given
// size and end at the offset end. It errs on the side of waiting, so it ignores the file's free
// pages, which need new space if a snapshot shares them.
func (r *Reserve) CanStore(u memtable.Unstored, end, page int64) bool {
	want, _ := (&Reserve{end: end, page: page}).target(u)
	// The space is needed twice: for the new pages, and to overwrite shared ones.
	if free, size := system.DiskSpace(r.file); size > 0 && free < 2*(want-end) {
		return false
	}
	return !atomicfile.IsFull(r.allocate(r.file, end, want)) // A quota may not show in the free space.
}

// ReleaseSpace truncates the file to give back preallocated space beyond what the reserve needs. u
// must cover all data that is not yet in the buckets. The caller must block commits and
// transactions.
func (r *Reserve) ReleaseSpace(u memtable.Unstored) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.none {
		return
	}
	want, _ := r.target(u)
	info, err := r.file.Stat()
	if err != nil {
		return
	}
	hasSurplus := r.Allocated >= want && info.Size() > want+minReserve
	if !hasSurplus {
		return
	}
	if err := r.file.Truncate(want); err == nil {
		r.Allocated = want
	}
}
