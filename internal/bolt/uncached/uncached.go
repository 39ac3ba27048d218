// Package uncached reads the pages of a file from the disk, because the page cache may hide corruption.
package uncached

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// Reader reads the file from the disk for a scrub, with a small cache of its own. Every round
// of a scrub descends from the root of its bucket, and so needs some of the same disk blocks again.
// The reader therefore keeps the blocks of the previous round, unless a transaction has been
// committed since.
type Reader struct {
	disk    *journal.DirectReader
	longest int
	read    func(r io.ReaderAt, b []byte, at int64) (int, error)

	transaction       uint64
	current, previous map[int64][]byte // blocks by offset
	spare             [][]byte
}

// NewReader returns a reader of f. direct is the same file, opened to bypass the page cache, or
// nil. Reads of more than longest bytes are not cached. All reads from the disk go through read.
func NewReader(f, direct *os.File, longest int, read func(r io.ReaderAt, b []byte, at int64) (int, error)) *Reader {
	return &Reader{disk: journal.NewScatteredReader(f, direct), read: read, longest: longest,
		current: map[int64][]byte{}, previous: map[int64][]byte{}}
}

// Begin starts a round that reads the file as of the transaction with the given ID. If that ID has
// changed since the previous round, it empties the cache.
func (r *Reader) Begin(transaction uint64) {
	r.rotate()
	if transaction != r.transaction {
		r.rotate()
	}
	r.transaction = transaction
	r.disk.Forget()
}

// rotate drops the blocks that the last round did not use.
func (r *Reader) rotate() {
	for _, b := range r.previous {
		r.spare = append(r.spare, b)
	}
	clear(r.previous)
	r.current, r.previous = r.previous, r.current
}

// ReadAt implements io.ReaderAt. An I/O error matches pagecheck.ErrDamaged.
func (r *Reader) ReadAt(p []byte, at int64) (n int, err error) {
	if len(p) > r.longest { // a long value, which is read only once
		return r.readDisk(p, at)
	}
	for n < len(p) {
		inside := (at + int64(n)) % journal.Align
		b, err := r.block(at + int64(n) - inside)
		if err != nil {
			return n, err
		}
		if inside >= int64(len(b)) {
			return n, io.EOF
		}
		n += copy(p[n:], b[inside:])
	}
	return n, nil
}

// block returns the disk block at an offset, from the cache if possible. The last block of the file
// may be shorter than the others.
func (r *Reader) block(at int64) ([]byte, error) {
	if b, ok := r.current[at]; ok {
		return b, nil
	}
	b, ok := r.previous[at]
	delete(r.previous, at)
	if !ok {
		if n := len(r.spare); n > 0 {
			b = r.spare[n-1][:journal.Align]
			r.spare = r.spare[:n-1]
		} else {
			b = make([]byte, journal.Align)
		}
		n, err := r.readDisk(b, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		b = b[:n]
	}
	r.current[at] = b
	return b, nil
}

func (r *Reader) readDisk(p []byte, at int64) (int, error) {
	n, err := r.read(r.disk, p, at)
	if errors.Is(err, syscall.EIO) {
		err = fmt.Errorf("%w: %w", pagecheck.ErrDamaged, err)
	}
	return n, err
}
