package core

import "context"

// WhenQueued makes the draft call fn just before its write is queued, with the machine still locked.
// fn is never called if the write is rejected before that, or if its callback is run again. It
// replaces the function of an earlier call.
func (d *Draft) WhenQueued(fn func()) { d.whenQueued = fn }

// notifyQueued calls the function that was passed to WhenQueued, at most once.
func (d *Draft) notifyQueued() {
	if fn := d.whenQueued; fn != nil {
		d.whenQueued = nil
		fn()
	}
}

// A Veto can refuse an Update whose callback has succeeded.
type Veto interface {
	// Check returns the error of the Update, or nil. drafts are all those of the Update.
	Check(ctx context.Context, drafts []*Draft) error
}

// Veto returns the variable that holds the Veto for this run of the callback, which is nil at first.
// All machines of a transaction share it.
func (b *Borrowed) Veto() *Veto {
	if b.tx != nil {
		return &b.tx.veto
	}
	return &b.veto
}
