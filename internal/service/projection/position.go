package projection

import "context"

// Saving a position costs more than a move, so a busy projection defers it. A crash then repeats
// some records. A removal must not come in between, or the projection would report records as lost
// that it has processed. So whatever removes records or reads a position calls SaveDeferred first.

// Save is [Source.Save].
func (l *Leader) Save(ctx context.Context, pos uint64) error {
	if err := l.lock(ctx); err != nil {
		return err
	}
	defer l.unlock()
	return l.save(ctx, pos)
}

// SaveLater is [Source.SaveLater].
func (l *Leader) SaveLater(pos uint64) bool {
	select {
	case l.saving <- struct{}{}:
		defer l.unlock()
	default:
		return false
	}
	if l.registry.env.Tasks.Stopping() { // Close may have called SaveDeferred already.
		return false
	}
	l.deferred = pos
	l.registry.ReportPosition(l.name, pos)
	return true
}

// SaveDeferred saves the positions that the projections of this process have deferred. A failure is
// left to the projection, which saves its position again.
//
// If ctx is done first, the saves continue, and keep the engine open for at most handoverWait.
func (r *Registry) SaveDeferred(ctx context.Context) {
	for key := range r.leaders.Range {
		_ = r.env.Tasks.Await(ctx, "save the position of a projection", key.(*Leader).saveDeferred)
	}
}

func (l *Leader) saveDeferred(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handoverWait)
	defer cancel()
	if err := l.lock(ctx); err != nil {
		return err
	}
	defer l.unlock()
	if l.deferred == 0 {
		return nil
	}
	return l.save(ctx, l.deferred)
}

// forgetPosition is called when this process no longer runs the projection.
func (l *Leader) forgetPosition() {
	_ = l.lock(context.Background())
	defer l.unlock()
	l.saved = nil
	l.deferred = 0
}

func (l *Leader) lock(ctx context.Context) error {
	select {
	case l.saving <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *Leader) unlock() { <-l.saving }

// save stores a position. The caller holds l.saving.
func (l *Leader) save(ctx context.Context, pos uint64) error {
	err := l.registry.env.SavePosition(ctx, l.name, pos, l.savePosition)
	if err == nil {
		l.deferred = 0
	}
	return err
}

// savePosition stores the projection's encoded position without ever overwriting the progress of a
// process that has taken over the lease. It uses compare-and-swap. The expected value is either the
// position that this process last saved, or one that it read before verifying that it still holds
// the lease.
func (l *Leader) savePosition(ctx context.Context, position []byte) (err error) {
	note, store := PositionNote.Of(l.name), l.registry.env.Notes
	if l.lease == nil {
		return note.Write(ctx, store, position)
	}
	for old := l.saved; ; old = nil {
		if old == nil {
			if old, err = note.Read(ctx, store); err != nil {
				return err
			}
			if err := l.lease.Verify(ctx); err != nil {
				return err
			}
		}
		swapped, err := note.Swap(ctx, store, old, position)
		if err != nil {
			return err
		}
		if swapped {
			l.saved = position
			return nil
		}
	}
}
