package bolt

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// needsReopen implements the method Stopped of [boltbridge.File].
func (e *Engine) needsReopen() error {
	e.open.RLock()
	defer e.open.RUnlock()
	if err := e.usable(); errors.Is(err, engine.ErrClosed) {
		return nil
	} else if err != nil {
		return err
	}
	waitsForSpace := e.diskFull != nil && e.stopped.Load() == nil
	if waitsForSpace && time.Now().After(e.reopenAfter) && e.hasSpace() {
		e.halt(fmt.Errorf("the disk was full when %s was opened, and has space again: restart the server, or open the file again", e.path))
	}
	if stopped := e.stopped.Load(); stopped != nil {
		return fmt.Errorf("%w: %w", engine.ErrStopped, opaqueError{*stopped})
	}
	return nil
}

// reopenPause is the time between restarts if a lack of space shows only when the file is written.
const reopenPause = 5 * time.Minute

// awaitSpace is called by an Open that had no space to write to the file. If the disk claims to have
// that space, as it can under a quota, only another Open can tell when that becomes true.
func (e *Engine) awaitSpace() {
	if e.hasSpace() {
		e.reopenAfter = time.Now().Add(reopenPause)
	}
}

// hasSpace reports whether the disk has space to checkpoint the journal that is served from memory.
// It errs on the side of waiting, so it ignores the file's free pages, which need new space if a
// snapshot shares them. The caller holds Engine.open, unless the engine is not shared yet.
func (e *Engine) hasSpace() bool {
	r := reserve{page: e.handle.pageSize()}
	if guarded(func() error { r.end, _ = e.handle.space(); return nil }) != nil {
		return false
	}
	want, _ := r.target(e.memtable.Unstored())
	// The space is needed twice: for the new pages, and to overwrite shared ones.
	if free, size := system.DiskSpace(e.file); size > 0 && free < 2*(want-r.end) {
		return false
	}
	return !atomicfile.IsFull(e.opt.seams.allocate(e.file, r.end, want)) // A quota may not show in the free space.
}
