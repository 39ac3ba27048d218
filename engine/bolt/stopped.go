package bolt

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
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
// The caller holds Engine.open, unless the engine is not shared yet.
func (e *Engine) hasSpace() bool {
	var end int64
	if buckets.Guarded(func() error { end, _ = e.handle.Space(); return nil }) != nil {
		return false
	}
	return e.reserve.CanStore(e.memtable.Unstored(), end, e.handle.PageSize())
}
