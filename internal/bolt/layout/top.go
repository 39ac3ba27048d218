package layout

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// ReadTop reads the file's Top, checking the pages on the way to them.
func ReadTop(f *os.File, size int64, metas *pagecheck.Metas) (pages *pagecheck.Check, top Top, err error) {
	if pages, err = pagecheck.New(f, size, metas); err == nil {
		err = pages.Top(top.see, string(buckets.Meta), string(buckets.Counters))
	}
	return pages, top, err
}

// Top holds the few values that Open reads before it lets bbolt use the file: the file's
// identity, its file mark (open, closed or backup), and its last session. It also has the number of
// commits and the ID of the last transaction, which are stored with the bucket checksums.
type Top struct {
	Identity, Mark       []byte
	commits, transaction uint64
	Session              Session
}

func (t *Top) see(bucket string, key, value []byte) {
	switch {
	case bucket == string(buckets.Counters) && bytes.Equal(key, buckets.SumsKey):
		if h, _, err := format.ParseValue(value, buckets.LongestSums); err == nil {
			t.commits = h.Seq
			t.transaction = h.Number
		}
	case bucket == string(buckets.Counters) && bytes.Equal(key, buckets.CountersKey):
		t.Session = parseSession(value)
	case bucket != string(buckets.Meta):
	case bytes.Equal(key, buckets.IdentityKey):
		t.Identity = bytes.Clone(value)
	case bytes.Equal(key, buckets.MarkKey):
		t.Mark = bytes.Clone(value)
	}
}

// IsLatest reports whether the root page that the latest meta page points to contains every
// acknowledged write. An older root page can be in its place if the disk lost the write of that
// page, or if a program copied the page before it was written. The tree below such a stale page can
// be fully consistent.
//
// The root page is accepted if its transaction is later than the older meta page's. This is enough
// even in a copy that was made while the file was being written. Such a copy must include T, the
// latest transaction when the copying began. Both meta pages of the copy are from T-1 or later, so
// an accepted root page is from T or later. A root page that fails the test may lack T.
//
// There is one exception. Other programs, which are unaware of the checksums, assign new
// transaction IDs when they modify the file or copy its buckets to a new one. Such a file can fail
// the test although it is not stale. It is accepted if the root pages of both meta pages have the
// same commit count and, unless that count is 0, the meta pages are from consecutive transactions.
func (t *Top) IsLatest(f io.ReaderAt, size int64, metas pagecheck.Metas) bool {
	latest := metas.Newest().Tx
	older := min(metas[0].Tx, metas[1].Tx)
	if metas.Damaged() || t.transaction > older { // a corrupt meta page is reported separately
		return true
	}
	before := olderCommits(f, size, metas)
	if t.transaction == 0 && t.commits > 0 { // the earliest files of format 2 store the checksums without a transaction ID
		return t.commits >= before
	}
	if t.commits != before {
		return false
	}
	consecutive := latest == older+1
	return t.commits == 0 || consecutive
}

// olderCommits returns the commit count in the root page of the older meta page, or 0 if that page
// cannot be read or has no checksums.
func olderCommits(f io.ReaderAt, size int64, metas pagecheck.Metas) uint64 {
	metas.Newest().Sound = false
	pages, err := pagecheck.New(f, size, &metas)
	var top Top
	if err != nil || pages.Top(top.see, string(buckets.Counters)) != nil {
		return 0
	}
	return top.commits
}

// CheckMetaPages checks that the file has an intact meta page in the supported bbolt format. It
// rejects an empty file, which bbolt would otherwise initialize as a new database. It also fails if
// a meta page could not be read: bbolt reads both again, and might not use the one that was
// checked.
func CheckMetaPages(f io.ReaderAt, size int64, metas *pagecheck.Metas) error {
	if size == 0 {
		return fmt.Errorf("%w: the file is empty: if it never contained data, remove it", engine.ErrCorrupt)
	}
	if err := cmp.Or(metas[0].Err, metas[1].Err); err != nil {
		return fmt.Errorf("read the meta pages: %w: check the disk, and try again", err)
	}
	best := metas.Newest()
	if best == nil {
		switch {
		case metas[0].Magic || HasMagic(f, size):
			return fmt.Errorf("%w: both meta pages are corrupt: %w", engine.ErrCorrupt, errs.ErrSalvage)
		case isBlank(f, size):
			return fmt.Errorf("%w: the file contains only zeros: %w", engine.ErrCorrupt, errs.ErrSalvage)
		}
		return fmt.Errorf("%w: it is not a bbolt file", engine.ErrForeign)
	}
	switch {
	case best.Version > pagecheck.Version:
		return fmt.Errorf("%w: the file has unsupported bbolt format %d", engine.ErrNewer, best.Version)
	case best.Version < pagecheck.Version:
		return fmt.Errorf("%w: the file has unsupported bbolt format %d", engine.ErrForeign, best.Version)
	}
	return nil
}

// isBlank reports whether the start of the file contains only zeros, as it can after a power
// failure before its first pages reached the disk.
func isBlank(f io.ReaderAt, size int64) bool {
	buf := make([]byte, min(size, 64<<10))
	n, _ := f.ReadAt(buf, 0)
	return len(bytes.Trim(buf[:n], "\x00")) == 0
}

// magicSearchBytes is the number of bytes at the start of a file that HasMagic searches.
const magicSearchBytes = 64 << 20

// HasMagic reports whether a file, which may be corrupt, contains savepoint's magic bytes.
func HasMagic(f io.ReaderAt, size int64) bool {
	const step = 1 << 20
	magic := format.Magic()
	buf := make([]byte, min(size, step+int64(len(magic))))
	for at := int64(0); at < min(size, magicSearchBytes); at += step {
		n, _ := f.ReadAt(buf, at)
		if bytes.Contains(buf[:n], magic) {
			return true
		}
	}
	return false
}

// MetaUntouched reports whether both meta pages are intact and neither was written by transaction
// id.
func MetaUntouched(f io.ReaderAt, id uint64) bool {
	m := pagecheck.ReadMetas(f)
	return !m.Damaged() && m[0].Tx != id && m[1].Tx != id
}
