package core

// WhenQueued makes the draft call fn when its write is queued, with the machine still locked. fn is
// never called if the write is rejected before that, or if its callback is run again. It replaces
// the function of an earlier call, and may be nil.
func (d *Draft) WhenQueued(fn func()) { d.whenQueued = fn }

// Written returns the keys of the machines that b's transaction adds records to, or nil outside of
// DB.Update. Only a function that was passed to [Draft.WhenQueued] may call it.
func (b *Borrowed) Written() map[string]bool {
	tx := b.tx
	if tx == nil {
		return nil
	}
	if tx.written == nil {
		tx.written = map[string]bool{}
		for _, d := range tx.drafts {
			if len(d.made.records) > 0 {
				tx.written[d.Machine.Key] = true
			}
		}
	}
	return tx.written
}
