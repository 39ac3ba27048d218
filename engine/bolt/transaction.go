package bolt

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/safeguard"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// view runs fn in a read transaction. To keep the transaction short, fn should copy what it needs
// and must not call application code.
func (e *Engine) view(fn func(tx *buckets.Tx) error) error {
	e.open.RLock()
	defer e.open.RUnlock()
	if err := e.usable(); err != nil {
		return err
	}
	least := e.latest.Tx.Load()
	return e.translateBboltError("read", buckets.Guarded(func() error {
		tx, err := e.handle.Begin(false)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // also after a panic: a transaction that remaps the file waits for this one
		if e.isForeignTxID(tx.ID(), least) {
			if err := e.latest.Check(e.file); err != nil {
				e.halt(err)
				return fmt.Errorf("%w: %w", engine.ErrStopped, err)
			}
		}
		e.opt.seams.read()
		return buckets.Proved(tx, fn)
	}))
}

// isForeignTxID reports whether id, the ID that a read transaction sees, comes from another
// program. least is the ID that the engine had recorded before the transaction began, or 0.
func (e *Engine) isForeignTxID(id, least uint64) bool {
	if least == 0 {
		return false
	}
	return id < least || id > e.latest.Tx.Load()+1 // The latest commit may not be recorded yet.
}

// update runs fn in a write transaction and commits it. Its errors match ErrNothingStored or
// ErrInDoubt; after ErrInDoubt, writing has stopped permanently. The caller holds Engine.writing
// or, with a journal, journalWriter.checkpointing, unless the engine is not shared yet.
func (e *Engine) update(fn func(tx *buckets.Tx) error) error {
	e.open.RLock()
	defer e.open.RUnlock()
	if err := e.checkBeforeWrite(); err != nil {
		return err
	}
	e.copies.beforeWrite()
	var committing bool
	var id uint64
	var checked buckets.Sum
	noted := e.vacuums.changed.Noted()
	err := e.translateBboltError("write", buckets.Guarded(func() error {
		tx, err := e.handle.Begin(true)
		if err != nil {
			return err
		}
		e.opt.seams.write()
		id = tx.ID()
		tx.Check = e.checks.current
		tx.Noted = noted
		err = buckets.Proved(tx, func(tx *buckets.Tx) error {
			if e.journal != nil {
				if err := e.journal.checkNotMoved(tx); err != nil {
					return err
				}
			}
			if err := fn(tx); err != nil {
				return err
			}
			if err := e.putSession(tx); err != nil {
				return err
			}
			return tx.Seal()
		})
		if tx.Unsound && errors.Is(err, engine.ErrCorrupt) { // later transactions would hit the same corrupt page
			e.halt(err)
		}
		if err != nil {
			return errors.Join(err, tx.Rollback())
		}
		committing = true
		checked = tx.Checked
		before := tx.Size()
		err = e.opt.seams.commit(tx)
		if err == nil && runtime.GOOS == "openbsd" { // bbolt syncs only its map there, not what it wrote.
			err = e.opt.seams.syncFile(e.file)
		}
		if err == nil {
			e.follow(e.handle)
			if page := e.handle.PageSize(); e.copies.held.Load() > 0 {
				safeguard.NoteGrowth(e.handle.DB, id, before/page, e.name.Size.Load()/page)
			}
			e.copies.follow()
		}
		return err
	}))
	switch {
	case err == nil:
		e.checks.current.Committed(checked)
		e.vacuums.changed.Committed(noted)
		e.image.saveFreed()
		return e.confirmFindable()
	case !committing:
		if atomicfile.IsFull(err) || diskspace.FullAtWrite(err) {
			e.copies.abandonAll("the disk is full")
		}
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	unmapped := diskspace.FullAtMap(err)
	err = classifyCommitError(err, func() bool { return e.dead.Load() == nil && layout.MetaUntouched(e.file, id) })
	if unmapped || !errors.Is(err, engine.ErrNothingStored) {
		e.halt(err)
	} else if errors.Is(err, engine.ErrDiskFull) {
		e.copies.abandonAll("the disk is full")
	}
	return err
}

// exclusively runs fn, which may start a write transaction, while no group is committed.
func exclusively(e *Engine, fn func() error) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.journal != nil { // wait for a running checkpoint
		e.journal.checkpointing.Lock()
		defer e.journal.checkpointing.Unlock()
	}
	return fn()
}

// confirmFindable checks that the next Open will see a write that has just become durable; see
// [Engine.checkFindable]. It is called before the write is acknowledged. Its error matches
// ErrInDoubt, because the write is lost unless the file is put back at its path.
func (e *Engine) confirmFindable() error {
	if err := e.checkFindable(); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrInDoubt, err)
	}
	return nil
}

// checkFindable checks that the file is still at its path, and that no other program has
// overwritten it. Otherwise it stops all writing, and returns an error that matches ErrStopped.
func (e *Engine) checkFindable() error {
	err := e.name.Check()
	if err == nil {
		err = e.latest.Check(e.file)
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%w: writes made since the file was moved or altered are lost unless the original file is put back at its path", err)
	e.halt(err)
	return fmt.Errorf("%w: %w", engine.ErrStopped, err)
}

// checkBeforeWrite is like writable, but also checks whether another program has overwritten the
// file, for example with a backup. It is called before each write, so that such content is left
// untouched. Its error matches ErrNothingStored. The caller holds Engine.open.
func (e *Engine) checkBeforeWrite() error {
	if err := e.writable(); err != nil {
		return err
	}
	if err := e.latest.Check(e.file); err != nil {
		e.halt(err)
	}
	return e.writable()
}

// usable returns nil while the file can be read, and otherwise the error for every read. The caller
// holds Engine.open.
func (e *Engine) usable() error {
	if e.closed {
		return engine.ErrClosed
	}
	if dead := e.dead.Load(); dead != nil {
		return *dead
	}
	if gone := e.latest.Gone.Load(); gone != nil { // the file no longer contains what this engine stored
		return fmt.Errorf("%w: %w", engine.ErrStopped, *gone)
	}
	return nil
}

// writable returns nil while the file can be written, and otherwise the error for every write. That
// error matches ErrNothingStored, because a rejected write is certainly not stored. The caller
// holds Engine.open.
func (e *Engine) writable() error {
	err := e.usable()
	if err == nil && e.opt.readOnly {
		err = fmt.Errorf("%w: %s", engine.ErrReadOnly, e.path)
	}
	if err == nil && e.diskFull != nil {
		err = e.diskFull
	}
	if stopped := e.stopped.Load(); err == nil && stopped != nil {
		err = fmt.Errorf("%w: %w", engine.ErrStopped, opaqueError{*stopped})
	}
	if err != nil {
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	return nil
}

// writableErr calls checkBeforeWrite with Engine.open locked for reading. It returns nil if the
// file can be written.
func (e *Engine) writableErr() error {
	e.open.RLock()
	defer e.open.RUnlock()
	return e.checkBeforeWrite()
}

// opaqueError has the message of an earlier error but does not wrap it. The earlier error may match
// ErrInDoubt, and the error for a later write that is simply rejected must not.
type opaqueError struct{ cause error }

func (e opaqueError) Error() string { return e.cause.Error() }

// die records that bbolt panicked, and returns the error that all calls return from now on. It
// matches ErrStopped and ErrCorrupt.
func (e *Engine) die(doing string, cause error) error {
	if err := e.latest.Check(e.file); err != nil {
		cause = fmt.Errorf("%w: %w", err, cause)
	}
	err := fmt.Errorf("%w: %w: %s %s: %w: close it, and check the disk and the file", engine.ErrStopped, engine.ErrCorrupt, doing, e.path, cause)
	if e.dead.CompareAndSwap(nil, &err) {
		e.opt.logger.Error("file is corrupt or the disk is failing; all reads and writes have stopped; close the database, then check the disk and the file", "file", e.path, "while", doing, "error", cause)
	}
	e.stopJournal(*e.dead.Load())
	return *e.dead.Load()
}

// translateBboltError translates an error from buckets.Guarded. If bbolt panicked, it marks the engine as
// unusable (see die). doing names the operation for the error message.
func (e *Engine) translateBboltError(doing string, err error) error {
	if err == nil {
		return nil
	}
	if _, panicked := errors.AsType[*buckets.PanicError](err); panicked {
		return e.die(doing, err)
	}
	if e.handle == nil { // bbolt could not open the file
		if diskspace.FullAtMap(err) {
			return fmt.Errorf("%w: %s %s: %w: free space on the disk, or open the file with ReadOnly", engine.ErrDiskFull, doing, e.path, err)
		}
		if _, system := errors.AsType[syscall.Errno](err); system { // a system error does not imply corruption
			return fmt.Errorf("%s %s: %w", doing, e.path, err)
		}
		return fmt.Errorf("%w: %s: %w", engine.ErrCorrupt, e.path, err)
	}
	return err
}

// halt permanently stops all writing, including the journal (R6).
func (e *Engine) halt(err error) {
	if e.stopped.CompareAndSwap(nil, &err) {
		e.opt.logger.Error("writing has stopped until the file is reopened; a write that was in progress may or may not be stored; fix the cause of the error, then reopen the file", "file", e.path, "error", err)
	}
	e.stopJournal(err)
}

// stopJournal makes the journal, if there is one, reject all further writes because of cause.
func (e *Engine) stopJournal(cause error) {
	if e.journal != nil {
		e.journal.journal.Load().Stop(cause)
	}
}

// classifyCommitError decides whether a failed commit of a bbolt transaction stored nothing or is
// in doubt. untouched reports whether both meta pages are valid and neither belongs to that
// transaction. Without that proof, no error guarantees that nothing was stored.
//
//	disk full in a write or in growing, and untouched   nothing is stored; try again
//	anything else, including every sync error           in doubt; writing stops permanently
//
// After a failed sync, the kernel treats the unwritten pages as clean, so a later successful sync
// proves nothing about them. A full disk during a sync is therefore reported as in doubt, not as a
// full disk.
func classifyCommitError(err error, untouched func() bool) error {
	if diskspace.FullAtWrite(err) && untouched() {
		return fmt.Errorf("%w: %w: %w", engine.ErrDiskFull, engine.ErrNothingStored, err)
	}
	return fmt.Errorf("%w: %w", engine.ErrInDoubt, err)
}
