package bolt

// HoldCheckpoint acts like a checkpoint that runs until end is called.
func HoldCheckpoint(e *Engine) (end func()) {
	e.journal.checkpointing.Lock()
	return e.journal.checkpointing.Unlock
}
