package bolt

import "context"

// HoldCheckpoint acts like a checkpoint that runs until end is called.
func HoldCheckpoint(e *Engine) (end func()) {
	e.journal.checkpointing.Lock()
	return e.journal.checkpointing.Unlock
}

// OpenComparing opens a file as if it were large, and holds the comparison of its heads until
// proceed is called.
func OpenComparing(path string) (e *Engine, proceed func(), err error) {
	c, held := deferred(64<<10), make(chan struct{})
	c.seams.compareHeads = func(ctx context.Context) {
		select {
		case <-held:
		case <-ctx.Done():
		}
	}
	e, err = openWith(path, c)
	return e, func() { close(held) }, err
}
