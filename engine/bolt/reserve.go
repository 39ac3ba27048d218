package bolt

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"
)

// reserve is space that only deletes and checkpoints may use up: the free pages of the
// file, and disk space that belongs to the file already and lies after its last page,
// where bbolt puts the next ones. It is enough to store what only the journal holds, and
// for deletes after that. So on a disk that has become full a checkpoint and a delete have
// the space that they need before they free any. While the reserve is too small, all other
// steps are refused. What deletes free counts for it, so they end that by themselves.
//
// A file system that cannot allocate space ahead has no reserve: there a transaction
// fails when the disk is full.
type reserve struct {
	file     *os.File
	allocate func(f *os.File, from, to int64) error // seams.allocate

	mu   sync.Mutex
	end  int64 // of the pages
	free int64 // bytes of the free pages
	page int64 // bytes of a page
	ring int64 // bytes of the journals, whose pages no transaction copies
	have int64 // the disk has space for the file up to here
	none bool  // the file system does not support it
}

const (
	// The reserve has at least an eighth of the pages, within these bounds, beyond the
	// bytes that are still to be stored.
	minReserve = 256 << 10
	maxReserve = 8 << 20
	// tailReserve is the part that always lies after the last page. Each transaction writes
	// the list of the free pages into consecutive pages, which the free ones may not have.
	tailReserve = 32 << 10
	// pagesCopied is how many pages a checkpoint copies for each machine that it changes,
	// at most: those with its head, its newest events and its newest snapshot.
	pagesCopied = 3
	// bytesOfMachine is what a new machine takes in the buckets besides the bytes that its writes have: keys, headers, and the places of these in pages.
	bytesOfMachine = 512
)

// follow notes where the pages end after a transaction, the bytes of the free ones, and of
// one page.
func (r *reserve) follow(end, free, page int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end, r.free, r.page = end, free, page
	r.lacks(unstored{})
}

// holds notes how many bytes of pages the journals have.
func (r *reserve) holds(journals int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ring = journals
}

// pages returns the bytes of the pages that are in use, and of the free ones, after the last transaction.
func (r *reserve) pages() (used, free int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end - r.free, r.free
}

// content returns the bytes of the pages that are in use, without those of journals.
func (r *reserve) content() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end - r.free - r.ring
}

// full returns why a step that frees no space is refused, nil if it is not. u includes
// the step.
func (r *reserve) full(u unstored) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.lacks(u) {
		return nil
	}
	return fmt.Errorf("%w: %w: what is left is for deletes: delete something, or free space on the disk", engine.ErrDiskFull, engine.ErrNothingStored)
}

// fullWith is full for a journal of so many bytes that is to be made. It takes pages that follow each other, which the free ones may not do.
func (r *reserve) fullWith(u unstored, journal int64) error {
	_, free := r.pages()
	u.bytes += (journal + free) / 2 // the reserve counts bytes twice
	return r.full(u)
}

// lacks allocates what the reserve lacks, and reports whether the disk has no space for
// it. The caller holds mu.
func (r *reserve) lacks(u unstored) bool {
	want, size := r.wants(u)
	if r.none || r.have >= want {
		return false
	}
	from, to := max(r.end, r.have), want+size // more than it lacks, so that it is not called for each group
	err := r.allocate(r.file, from, to)
	if fullDisk(err) {
		to = want
		err = r.allocate(r.file, from, to)
	}
	if err == nil {
		r.have = to
	}
	r.none = err != nil && !fullDisk(err)
	return fullDisk(err)
}

// wants returns up to where the disk is to have space for the file, and how much of that is for deletes.
// bbolt leaves pages half full, so that bytes can take twice their size. It copies
// each page that a transaction changes, and the old one is free only after that. The
// caller holds mu.
func (r *reserve) wants(u unstored) (end, size int64) {
	size = min(max((r.end-r.ring)/8, minReserve), maxReserve)
	copied := min(u.machines*pagesCopied*r.page, r.end-r.free-r.ring)
	list := r.free / r.page * 8
	return r.end + tailReserve + list + max(0, max(size, copied)+2*u.bytes+u.born*bytesOfMachine-r.free), size
}

// giveBack cuts off what the file has beyond the reserve that u needs, which is all that is not stored. The caller keeps groups and transactions away.
func (r *reserve) giveBack(u unstored) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.none {
		return
	}
	want, _ := r.wants(u)
	if info, err := r.file.Stat(); err == nil && r.have >= want && info.Size() > want+minReserve && r.file.Truncate(want) == nil {
		r.have = want
	}
}

// unstored is what is still to be stored in the buckets.
type unstored struct {
	bytes    int64
	machines int64 // a machine may be counted more than once
	born     int64 // those that are new
}

// add adds what the steps store.
func (u *unstored) add(steps []engine.Step) {
	for i := range steps {
		u.machines += int64(len(steps[i].Writes))
		for k := range steps[i].Writes {
			w := &steps[i].Writes[k]
			u.bytes += int64(len(w.Machine) + len(w.Head))
			if w.Expect == 0 {
				u.born++
			}
			for n := range w.Events {
				u.bytes += int64(len(w.Events[n].Bytes))
			}
			for n := range w.Snapshots {
				u.bytes += int64(len(w.Snapshots[n].Bytes))
			}
		}
	}
}

// freesSpace reports whether a step only removes things; a tombstone is counted as such.
func freesSpace(s *engine.Step) bool {
	for i := range s.Writes {
		if w := &s.Writes[i]; !w.Purge && !w.Deleted && w.TrimTo == 0 && (len(w.Events) > 0 || len(w.Snapshots) > 0) {
			return false
		}
	}
	return true
}

// shrinkJournal replaces a journal that has grown by one of the first size, if it is a fifth of the file or more: the next process may write less, and
// if it does not, its journal grows again. All of the journal is checkpointed, and the file is marked as closed, so an error leaves a good file. The
// caller holds Engine.writing.
func shrinkJournal(e *Engine) {
	j := e.journal
	if j == nil || e.opt.journalMaxBytes == 0 || e.writableErr() != nil {
		return
	}
	used, _ := e.reserve.pages()
	size := j.place.size()
	if size <= e.opt.journalBytes || (used-size)/4 > size {
		return
	}
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	next := j.place
	err := next.lay(e, e.opt.journalBytes)
	defer next.free()
	if err == nil {
		err = e.update(func(tx *txn) error { return next.put(tx, j.journal.Load().State().Last) })
	}
	if err == nil {
		err = j.openNext(&next)
	}
	if err != nil {
		e.opt.logger.Warn("the journal cannot be made smaller", "file", e.path, "error", err)
	}
}

// giveBack cuts off what a file has after its last page in use. It moves the pages after free ones before. The pages of a closed file are durable, and
// stay as they are: so an error leaves a good file, which is only longer. The caller holds Engine.open for writing, and uses bbolt only to close it.
func giveBack(e *Engine) {
	if err := cutOff(e); err != nil {
		e.opt.logger.Warn("free space at the end of the file cannot be given back", "file", e.path, "error", err)
	}
}

// leastDiskFree is the free space on the disk below which a closed file keeps what it has: deletes may need it after the next opening.
const leastDiskFree = 4 * maxReserve

// packedAtMost is how many bytes of pages are moved at most when a file is closed, so that it ends after what it uses, and packTime how long that may take:
// programs have some seconds to end. The pages of a large file may have to be read from a slow disk.
const (
	packedAtMost = 64 << 20
	packTime     = 2 * time.Second
)

// packedFile is a file whose pages can be moved for a time.
type packedFile struct {
	*os.File
	until time.Time // zero: without end
}

func (f *packedFile) ReadAt(b []byte, at int64) (int, error) {
	if !f.until.IsZero() && time.Now().After(f.until) {
		return 0, os.ErrDeadlineExceeded
	}
	return f.File.ReadAt(b, at)
}

func cutOff(e *Engine) error {
	if free, size := diskSpace(e.file); size == 0 || free < leastDiskFree {
		return nil
	}
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(e.file)
	file := &packedFile{File: e.file}
	pages, err := pagecheck.New(file, info.Size(), &metas)
	if err != nil {
		return err
	}
	end := int64(pages.Report().Pages) * e.handle.pageSize()
	s := pagecheck.NewShorter(pages, minReserve)
	if s != nil {
		end = s.Size
	}
	file.until = time.Now().Add(e.opt.packTime)
	write := func(p pagecheck.Part) error {
		_, err := e.file.WriteAt(p.Bytes, p.At)
		return err
	}
	if packed := pagecheck.NewPacked(pages, int64(pages.Report().Pages)*e.handle.pageSize()-end+max(minReserve, end/16), packedAtMost, write); packed != nil {
		s, end = packed, packed.Size
	}
	if s != nil {
		for _, part := range []pagecheck.Part{s.List, s.Metas[0], s.Metas[1]} {
			if _, err := e.file.WriteAt(part.Bytes, part.At); err != nil {
				return err
			}
			if err := e.opt.seams.syncFile(e.file); err != nil {
				return err
			}
		}
	}
	if info.Size() <= end {
		return nil
	}
	return e.file.Truncate(end)
}
