package bolt

import "github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"

// writtenPages tracks the pages that transactions write while a backup copies the file.
type writtenPages struct {
	e       *Engine
	pages   *pagecheck.Written
	first   pagecheck.Pages // the file's pages when tracking began
	unknown bool            // a transaction's pages could not be read, so all pages count as written
	after   func()          // called after each transaction; may be nil
}

// trackWrittenPages starts tracking the pages that transactions write. Just before the tracking
// starts, it calls also(), while no write transaction can run. The caller must call end or finish
// on the result.
func trackWrittenPages(e *Engine, also func()) (w *writtenPages, err error) {
	err = withoutWrites(e, func() error {
		also()
		w = &writtenPages{e: e}
		if err := w.begin(); err != nil {
			return err
		}
		w.first = w.pages.Now()
		e.vacuums.written = w
		return nil
	})
	return w, err
}

func (w *writtenPages) begin() (err error) {
	w.pages, err = pagecheck.NewWritten(w.e.file, w.fileSize())
	return err
}

func (w *writtenPages) fileSize() int64 {
	info, err := w.e.file.Stat()
	if err != nil {
		return 0 // no page fits in a file of size 0
	}
	return info.Size()
}

// follow records the pages that the last transaction wrote. It is called after each transaction,
// before the next one begins. w is nil if no backup is running.
func (w *writtenPages) follow() {
	if w == nil || w.unknown {
		return
	}
	w.unknown = w.pages.Follow(w.e.file, w.fileSize()) != nil
	if w.after != nil {
		w.after()
	}
}

// finish stops tracking and returns the file's current pages. No write transaction may be running.
func (w *writtenPages) finish() (pagecheck.Pages, error) {
	w.e.vacuums.written = nil
	if w.unknown {
		if err := w.begin(); err != nil {
			return pagecheck.Pages{}, err
		}
	}
	return w.pages.Now(), nil
}

// has reports whether a page was written during the tracking and was still in use when finish was
// called.
func (w *writtenPages) has(id uint64) bool { return w.unknown || w.pages.Has(id) }

// end stops tracking. Unlike finish, it waits until no write transaction is running.
func (w *writtenPages) end() {
	_ = withoutWrites(w.e, func() error { w.e.vacuums.written = nil; return nil })
}
