package ring

import (
	"errors"
	"fmt"
	"io"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// pieces maps a journal that is spread over several ranges of the file, called pieces, to the
// single contiguous range that package journal expects. Offsets before the first record are not
// translated, nor are the offsets of a journal that has only one piece.
//
// A journal grows in pieces because commits wait while the disk is busy: up to 0.2 s for a
// transaction that writes 40 MiB, but only a few milliseconds for one that writes a piece.
type pieces struct {
	values []int64 // where the value of each piece begins in the file
	start  int64   // offset of the records within each value
	length int64   // length of the records in each value
}

// each splits b at piece boundaries, and calls fn with each part and its file offset.
func (p *pieces) each(b []byte, off int64, fn func(b []byte, off int64) (int, error)) (done int, err error) {
	for len(b) > 0 {
		at := off
		n := len(b)
		inRecords := off - p.values[0] - p.start // offset from the first record
		if inRecords >= 0 && inRecords/p.length < int64(len(p.values)) {
			piece, inPiece := inRecords/p.length, inRecords%p.length
			at = p.values[piece] + p.start + inPiece
			n = int(min(int64(n), p.length-inPiece))
		}
		wrote, err := fn(b[:n], at)
		done += wrote
		if err != nil || wrote < n {
			return done, err
		}
		b = b[n:]
		off += int64(n)
	}
	return done, nil
}

// piecesReader reads a journal that has several pieces as if it were contiguous.
type piecesReader struct {
	io.ReaderAt
	*pieces
}

func (r piecesReader) ReadAt(b []byte, off int64) (int, error) {
	return r.each(b, off, r.ReaderAt.ReadAt)
}

// piecesFile reads and writes a journal that has several pieces as if it were contiguous.
type piecesFile struct {
	journal.File
	*pieces
}

func (f piecesFile) ReadAt(b []byte, off int64) (int, error) { return f.each(b, off, f.File.ReadAt) }

func (f piecesFile) WriteAt(b []byte, off int64) (int, error) { return f.each(b, off, f.File.WriteAt) }

// FindValues locates the bbolt values that hold the journal, one for each piece, and returns their
// file offsets. It reads their leaf pages directly, not through bbolt. Each of these pages has only
// one key (R3).
func FindValues(f io.ReaderAt, size int64, root uint64, page int64) (place journal.Range, values []int64, err error) {
	defer func() {
		if errors.Is(err, pagecheck.ErrDamaged) {
			err = fmt.Errorf("%w: the journal's bucket: %w", engine.ErrCorrupt, err)
		} else if err != nil {
			err = fmt.Errorf("the journal's bucket: %w", err)
		}
	}()
	roots, err := pagecheck.Buckets(f, size, page, root)
	if err != nil {
		return place, nil, err
	}
	if len(roots) == 0 {
		roots = []uint64{root}
	}
	for i, root := range roots {
		at, length, err := pagecheck.Single(f, size, page, root, string(buckets.RingKey))
		if err == nil && i > 0 && length != place.Length {
			err = fmt.Errorf("%w: piece %d of the journal has %d bytes, but the first piece has %d", pagecheck.ErrDamaged, i, length, place.Length)
		}
		if err != nil {
			return journal.Range{}, nil, err
		}
		values = append(values, at)
		place.Length = length
	}
	place = journal.Range{Offset: values[0], Length: place.Length * int64(len(values)), Page: max(page, journal.Align)}
	return place, values, nil
}
