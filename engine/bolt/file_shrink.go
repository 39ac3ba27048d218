package bolt

import (
	"os"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// shrinkJournal is called by Close. If the journal has grown and takes up at least a fifth of the
// file, it replaces the journal with one of the initial size. The next process may not need a large
// journal, and if it does, the journal grows again.
//
// The journal is fully checkpointed and the file is already marked as closed, so an error leaves
// the file intact. The caller holds Engine.writing.
func shrinkJournal(e *Engine) {
	j := e.journal
	if j == nil || e.opt.journalMaxBytes == 0 || e.writableErr() != nil {
		return
	}
	used, _ := e.reserve.pages()
	size := j.place.size()
	hasGrown := size > e.opt.journalBytes
	underAFifth := (used-size)/4 > size
	if !hasGrown || underAFifth {
		return
	}
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	next := j.place
	err := next.planSinglePiece(e, e.opt.journalBytes)
	defer next.free()
	if err == nil {
		err = e.update(func(tx *txn) error { return next.put(tx, j.journal.Load().State().Last) })
	}
	if err == nil {
		err = j.openNext(&next)
	}
	if err != nil {
		e.opt.logger.Warn("cannot shrink the journal while closing the file; nothing is lost, but the file stays larger than necessary", "file", e.path, "error", err)
	}
}

// releaseSpace is called by Close to shrink the file. It moves pages from the end of the file into
// free pages, and truncates the file after its last used page. It never overwrites a page that is
// in use, and those pages are already durable, so an error leaves the file intact, only longer. The
// caller holds Engine.open for writing, and afterwards uses bbolt only to close it.
func releaseSpace(e *Engine) {
	if err := truncateFreeSpace(e); err != nil {
		e.opt.logger.Warn("cannot release the free space at the end of the file; nothing is lost, but the file stays larger than necessary", "file", e.path, "error", err)
	}
}

// leastDiskFree is the amount of free disk space below which Close does not shrink the file,
// because deletes may need its space after the next Open.
const leastDiskFree = 4 * maxReserve

// packedAtMost limits the bytes of pages that Close moves to shrink the file, and packTime limits
// how long that may take. Applications have only a few seconds to shut down, and the pages of a
// large file may have to be read from a slow disk.
const (
	packedAtMost = 64 << 20
	packTime     = 2 * time.Second
)

// deadlineFile is a file whose reads fail after a deadline, which limits the time spent moving
// pages.
type deadlineFile struct {
	*os.File
	until time.Time // zero means no deadline
}

func (f *deadlineFile) ReadAt(b []byte, at int64) (int, error) {
	if !f.until.IsZero() && time.Now().After(f.until) {
		return 0, os.ErrDeadlineExceeded
	}
	return f.File.ReadAt(b, at)
}

// truncateFreeSpace implements releaseSpace. It does nothing on Windows, or if the disk's free
// space is unknown or below leastDiskFree.
func truncateFreeSpace(e *Engine) error {
	if runtime.GOOS == "windows" { // A mapped file cannot be truncated.
		return nil
	}
	if free, size := system.DiskSpace(e.file); size == 0 || free < leastDiskFree {
		return nil
	}
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(e.file)
	file := &deadlineFile{File: e.file}
	pages, err := pagecheck.New(file, info.Size(), &metas)
	if err != nil {
		return err
	}
	oldEnd := int64(pages.Report().Pages) * e.handle.pageSize()
	end := oldEnd
	s := pagecheck.NewShorter(pages, minReserve)
	if s != nil {
		end = s.Size
	}
	file.until = time.Now().Add(e.opt.packTime)
	write := func(p pagecheck.Part) error {
		_, err := e.file.WriteAt(p.Bytes, p.At)
		return err
	}
	// Moving pages must save clearly more than dropping the free pages at the end does.
	leastSaving := oldEnd - end + max(minReserve, end/16)
	packed := pagecheck.NewPacked(pages, leastSaving, packedAtMost, write)
	if packed != nil {
		s = packed
		end = packed.Size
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
