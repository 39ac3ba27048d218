package bolt

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/succession"
)

func init() {
	succession.OpenReleased = func(path string, o *Options) (*Engine, error) { return openOptions(path, o, openReleased) }
	succession.FileOf = func(e any) succession.File {
		if e, ok := e.(interface{ successionFile() successionFile }); ok { // HiddenIDs embeds the method.
			return e.successionFile()
		}
		return nil
	}
}

// successionFile implements succession.File.
type successionFile struct{ e *Engine }

func (e *Engine) successionFile() successionFile { return successionFile{e} }

func (f successionFile) KeepSpace() { f.e.keepSpace.Store(true) }

func (f successionFile) RunningCheckpoint() (await func()) {
	f.e.writing.Lock() // A vacuum replaces the journal.
	j := f.e.journal
	f.e.writing.Unlock()
	if j == nil {
		return nil
	}
	if !j.checkpointing.TryLock() {
		return j.awaitCheckpoint
	}
	j.checkpointing.Unlock()
	return nil
}

func (f successionFile) Prepare(ctx context.Context, leaving bool) error {
	e := f.e
	if err := lockWithin(ctx, &e.vacuums.still); err != nil { // A vacuum replaces the journal.
		return err
	}
	defer e.vacuums.still.Unlock()
	if e.writableErr() != nil {
		return nil
	}
	if err := f.checkpoint(leaving); err != nil || !leaving {
		return err
	}
	// Close unmaps the file before it unlocks it, which takes time for each page that was used.
	return e.view(func(tx *txn) error {
		dropMapping(tx.mapped())
		return nil
	})
}

// checkpoint stores the journal's content in the buckets. Unless all is set, it does nothing if
// that content is small enough for Close to store in a single transaction.
func (f successionFile) checkpoint(all bool) error {
	j := f.e.journal
	if j == nil {
		return nil
	}
	if _, unstored := f.e.memtable.sizes(); !all && unstored.bytes <= int64(maxKept) {
		return nil
	}
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	j.lastCheckpoint = time.Time{} // Otherwise checkpoints in quick succession would grow the journal.
	return j.checkpointNow(nil, true)
}

// openReleased opens a file that another server has just handed over. To open quickly, it defers
// the checks as it would for a large file.
func openReleased(path string, c config) (*Engine, error) {
	c.released, c.fullCheckBytes, c.maxHeadsAtOpen = true, 1, 1
	return openWith(path, c)
}
