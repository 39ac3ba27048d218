package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/pace"
)

// An image is a view of the database file at one point in time, from which a backup is made. It
// reads the live file and holds no transaction, so the file does not grow even if the image is read
// slowly.
//
// Pages that the live file is about to overwrite are saved in the overlay, a sparse file with the
// same offsets: the backup itself or, if that is streamed, a temporary file. There is time for that,
// because bbolt reuses a page only in a transaction after the one that freed it. The overlay also
// holds the pages that change when the image is marked as a backup. Free pages and journal records
// are read from the overlay's holes, as zeros.
type image struct {
	b       *backup
	overlay *os.File
	queue   pageQueue                             // saved pages that have yet to be written to the overlay
	read    func(p []byte, at int64) (int, error) // reads the database's file; tests replace it
	pages   pagecheck.Pages                       // at the image's point in time
	saved   []atomic.Uint64                       // a bit for each of these pages that is in the overlay or the queue
	lost    atomic.Pointer[error]                 // why a page could not be saved
}

// A pageQueue holds saved pages in memory, so that the transaction that freed them does not wait for
// the overlay's disk. The zero value accepts none.
type pageQueue struct {
	mu    sync.Mutex
	space int // how many more bytes it accepts
	runs  []pageRun
}

// A pageRun is the content of adjacent pages, and their offset in the file.
type pageRun struct {
	bytes []byte
	at    int64
}

// add adds a copy of the pages at the given offset, and reports whether there was space for them.
func (q *pageQueue) add(pages []byte, at int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(pages) > q.space {
		return false
	}
	q.space -= len(pages)
	q.runs = append(q.runs, pageRun{bytes.Clone(pages), at})
	return true
}

// take empties the queue, and returns what it held.
func (q *pageQueue) take() []pageRun {
	q.mu.Lock()
	defer q.mu.Unlock()
	runs := q.runs
	q.runs = nil
	for _, run := range runs {
		q.space += len(run.bytes)
	}
	return runs
}

// stream writes the backup to b.opt.Stream and then checks it. b.file becomes the overlay, and is
// closed on return.
func (b *backup) stream(ctx context.Context) error {
	overlay, err := os.OpenFile(b.file.Name(), os.O_RDWR, 0) // markAsBackup closes b.file.
	if err != nil {
		return errors.Join(err, b.file.Close())
	}
	defer overlay.Close()
	m := &image{b: b, overlay: overlay}
	defer m.end()
	if err = system.TryLock(b.file, true); err == nil {
		err = m.begin(ctx)
	}
	if err != nil {
		return errors.Join(err, b.file.Close())
	}
	if err := b.markAsBackup(); err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(overlay)
	meta := metas.Newest()
	if meta == nil {
		return fmt.Errorf("%w: the copy has no meta page", engine.ErrCorrupt)
	}
	b.report.Bytes = int64(meta.Pages) * b.size
	if err := m.writeTo(ctx, b.opt.Stream); err != nil {
		return err
	}
	return m.check(ctx, &metas)
}

// begin fixes the image's point in time. It copies to the overlay the pages that bbolt will need in
// order to mark the image as a backup. Until end is called, later transactions save the pages that they
// free.
func (img *image) begin(ctx context.Context) error {
	b := img.b
	e := b.e
	resume, err := b.checkpointAndBlockTransactions(ctx)
	if err != nil {
		return err
	}
	defer resume()
	b.findRecords()
	return e.view(func(tx *buckets.Tx) error {
		meta, err := b.describe(tx)
		if err != nil {
			return err
		}
		metas := pagecheck.ReadMetas(e.file)
		top, _, err := layout.ReadTop(e.file, tx.Size(), &metas)
		if err == nil {
			img.pages, err = pagecheck.ReadPages(e.file, tx.Size())
		}
		if err != nil {
			return buckets.PageError(err)
		}
		b.size = e.handle.PageSize()
		b.buf = make([]byte, max(backupChunk, b.size))
		img.read = e.file.ReadAt
		img.saved = make([]atomic.Uint64, img.pages.End/64+1)
		img.saved[0].Store(0b11) // the meta pages
		e.image = img
		return errors.Join(img.overlay.Truncate(tx.Size()), b.putMetas(meta), img.save(top.Reached()))
	})
}

// end stops the saving of freed pages. It waits until no write transaction is running.
func (img *image) end() {
	e := img.b.e
	_ = withoutWrites(e, func() error { e.image = nil; return nil })
}

// saveFreed saves the pages that the last transaction freed, except for those that are already
// saved. It is called after each transaction, before the next one begins. If it fails,
// the backup fails, but the transaction does not. img is nil if no backup is running.
func (img *image) saveFreed() {
	if img == nil || img.lost.Load() != nil {
		return
	}
	e := img.b.e
	now, err := pagecheck.ReadPages(e.file, e.name.Size.Load())
	if err == nil {
		err = img.save(now.FreedSince(img.pages))
	}
	if err != nil {
		img.lost.Store(&err)
	}
}

// save copies the given pages from the database file to the queue or, if that is full, to the
// overlay. It skips those that are already saved. ids must be in ascending order.
func (img *image) save(ids iter.Seq[uint64]) error {
	b := img.b
	var first, end uint64 // a run of adjacent pages that have yet to be copied
	flush := func() error {
		if first == end {
			return nil
		}
		run := b.buf[:int64(end-first)*b.size]
		at := int64(first) * b.size
		if _, err := b.e.file.ReadAt(run, at); err != nil {
			return fmt.Errorf("read %s at offset %d: %w", b.e.path, at, err)
		}
		if !img.queue.add(run, at) {
			if _, err := b.e.opt.seams.writeCopy(img.overlay, run, at); err != nil {
				return err
			}
		}
		img.markSaved(at, len(run))
		return nil
	}
	for id := range ids {
		if img.inOverlay(id) {
			continue
		}
		bufferFull := int64(end-first+1)*b.size > int64(len(b.buf))
		if id != end || bufferFull {
			if err := flush(); err != nil {
				return err
			}
			first = id
		}
		end = id + 1
	}
	return flush()
}

// writeQueued moves the pages in the queue to the overlay. Until then, ReadAt returns zeros for them.
func (img *image) writeQueued() error {
	for _, run := range img.queue.take() {
		if _, err := img.b.e.opt.seams.writeCopy(img.overlay, run.bytes, run.at); err != nil {
			return err
		}
	}
	return nil
}

// markSaved records that the pages in the n bytes from the offset at are in the overlay or the queue.
func (img *image) markSaved(at int64, n int) {
	for id := at / img.b.size; id < (at+int64(n))/img.b.size; id++ {
		img.saved[id/64].Or(1 << (id % 64))
	}
}

// inOverlay reports whether a page has to be read from the overlay.
func (img *image) inOverlay(id uint64) bool {
	return img.pages.Free(id) || img.isSaved(id) || img.b.inRing(id)
}

// isSaved reports whether a page, which must be before img.pages.End, has been saved.
func (img *image) isSaved(id uint64) bool { return img.saved[id/64].Load()&(1<<(id%64)) != 0 }

// sourceAt reports whether the byte at offset at must be read from the overlay rather than from the
// database file. length is the number of consecutive bytes, up to n, that come from the same file.
func (img *image) sourceAt(at int64, n int) (length int, inOverlay bool) {
	size := img.b.size
	inOverlay = img.inOverlay(uint64(at / size))
	end := at - at%size + size
	for end < at+int64(n) && img.inOverlay(uint64(end/size)) == inOverlay {
		end += size
	}
	return int(min(end-at, int64(n))), inOverlay
}

// ReadAt implements io.ReaderAt.
func (img *image) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		length, inOverlay := img.sourceAt(at, len(p)-n)
		if inOverlay {
			_, err = img.overlay.ReadAt(p[n:n+length], at)
		} else if err = img.readFile(p[n:n+length], at); err == nil {
			// If a page was saved to the overlay during the read, the file's page may have been
			// overwritten, so read it again from the overlay.
			length, inOverlay = img.sourceAt(at, length)
			if inOverlay {
				length = 0
			}
		}
		if err != nil {
			return n, err
		}
		n += length
	}
	return n, nil
}

// readFile reads from the database's file.
func (img *image) readFile(p []byte, at int64) error {
	e := img.b.e
	e.open.RLock()
	defer e.open.RUnlock()
	if err := e.usable(); err != nil {
		return err
	}
	if _, err := img.read(p, at); err != nil {
		return fmt.Errorf("read %s at offset %d: %w", e.path, at, err)
	}
	if lost := img.lost.Load(); lost != nil {
		return fmt.Errorf("save the pages that changed during the backup: %w", *lost)
	}
	return nil
}

// writeTo writes the image to w, no faster than the backup's rate.
func (img *image) writeTo(ctx context.Context, w io.Writer) error {
	buf := make([]byte, backupChunk)
	began := time.Now()
	size := img.b.report.Bytes
	for at := int64(0); at < size; {
		chunk := buf[:min(backupChunk, size-at)]
		if _, err := img.ReadAt(chunk, at); err != nil {
			return err
		}
		if _, err := w.Write(chunk); err != nil {
			return err
		}
		at += int64(len(chunk))
		runtime.Gosched() // Writers should not have to wait for a time slice.
		if err := pace.Rest(ctx, pace.Due(img.b.opt.Rate, at, began)); err != nil {
			return err
		}
	}
	return nil
}

// check checks all pages of the image, and compares its buckets with their checksums.
func (img *image) check(ctx context.Context, metas *pagecheck.Metas) error {
	b := img.b
	_, top, err := layout.ReadTop(img.overlay, b.report.Bytes, metas)
	if err != nil {
		return buckets.PageError(err)
	}
	if _, err := layout.ParseIdentity(top.Identity, func() bool { return true }); err != nil {
		return err
	}
	content, err := img.checkPages(ctx, metas)
	if err != nil {
		return buckets.PageError(err)
	}
	return buckets.Guarded(func() error {
		// The overlay contains the checksums and the list of buckets, but not the buckets.
		h, err := buckets.Open(img.overlay.Name(), buckets.Options{ReadOnly: true})
		if err != nil {
			return err
		}
		defer h.Close()
		tx, err := h.Begin(false)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if name := tx.Missing(); name != "" {
			return fmt.Errorf("%w: bucket %s is missing", engine.ErrCorrupt, name)
		}
		return b.judgeCheck(true, content.End(tx))
	})
}

// checkPages checks all pages of the image, and feeds every value that a bucket checksum covers to
// the pass that it returns. If a value is too long for the read buffer, it starts again with a
// larger buffer.
func (img *image) checkPages(ctx context.Context, metas *pagecheck.Metas) (*buckets.ContentPass, error) {
	pages, err := pagecheck.New(cancelableReader{ctx, img}, img.b.report.Bytes, metas)
	if err != nil {
		return nil, err
	}
	for longest := backupChunk; ; longest *= 8 {
		content := buckets.NewContentPass()
		complete := true
		pages.ReadUpTo(longest)
		err := pages.Whole(func(bucket string, key, value []byte) {
			if value == nil && content.Checks[bucket] != nil { // too long, and covered by a checksum
				complete = false
			}
			content.See(bucket, key, value)
		})
		if err != nil || complete {
			return content, err
		}
	}
}

// cancelableReader fails once its context is canceled.
type cancelableReader struct {
	ctx context.Context
	r   io.ReaderAt
}

func (c cancelableReader) ReadAt(p []byte, off int64) (int, error) {
	if err := context.Cause(c.ctx); err != nil {
		return 0, err
	}
	return c.r.ReadAt(p, off)
}
