package diskspace

import (
	"os"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// leastDiskFree is the amount of free disk space below which Close does not shrink the file,
// because deletes may need its space after the next Open.
const leastDiskFree = 4 * MaxReserve

// packedAtMost limits the bytes of pages that are moved to shrink a file.
const packedAtMost = 64 << 20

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

// Shrink shrinks a bbolt file that is about to be closed, and whose pages have the given
// size. It moves pages from the end of the file into free pages, for at most the time limit, and
// truncates the file after its last used page. It never overwrites a page that is in use, and those
// pages are already durable, so an error leaves the file intact, only longer.
//
// It does nothing on Windows, or if the disk's free space is unknown or below leastDiskFree.
func Shrink(f *os.File, page int64, limit time.Duration, sync func(*os.File) error) error {
	if runtime.GOOS == "windows" { // A mapped file cannot be truncated.
		return nil
	}
	if free, size := system.DiskSpace(f); size == 0 || free < leastDiskFree {
		return nil
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(f)
	file := &deadlineFile{File: f}
	pages, err := pagecheck.New(file, info.Size(), &metas)
	if err != nil {
		return err
	}
	oldEnd := int64(pages.Report().Pages) * page
	end := oldEnd
	s := pagecheck.NewShorter(pages, minReserve)
	if s != nil {
		end = s.Size
	}
	file.until = time.Now().Add(limit)
	write := func(p pagecheck.Part) error {
		_, err := f.WriteAt(p.Bytes, p.At)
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
			if _, err := f.WriteAt(part.Bytes, part.At); err != nil {
				return err
			}
			if err := sync(f); err != nil {
				return err
			}
		}
	}
	if info.Size() <= end {
		return nil
	}
	return f.Truncate(end)
}
