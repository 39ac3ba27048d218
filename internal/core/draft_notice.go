package core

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

// DraftsOfTx returns the drafts of b's transaction, or nil outside of DB.Update.
func (b *Borrowed) DraftsOfTx() []*Draft {
	if b.tx == nil {
		return nil
	}
	return b.tx.drafts
}

// SharedInTx returns the T that all machines share in this run of b's transaction. Outside of
// DB.Update, it returns a new T.
func SharedInTx[T any](b *Borrowed) *T {
	if b.tx == nil {
		return new(T)
	}
	for _, v := range b.tx.shared {
		if t, ok := v.(*T); ok {
			return t
		}
	}
	t := new(T)
	b.tx.shared = append(b.tx.shared, t)
	return t
}
