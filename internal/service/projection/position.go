package projection

import "context"

// Saving a position costs more than a move, so a busy projection defers it. A crash then repeats
// some records. If they have been removed, the projection reports as lost what it has processed, so
// each removal calls BeforeRemoval.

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
	closing := l.registry.env.Tasks.Stopping() // Close may have called SaveDeferred already.
	if l.sawRemoval.Swap(false) || closing {
		return false
	}
	l.deferred.Store(pos)
	l.registry.ReportPosition(l.name, pos)
	return true
}

// Deferred returns the position that the named projection of this process has yet to save, or 0.
func (r *Registry) Deferred(name string) uint64 {
	if l := r.leaderOf(name); l != nil {
		return l.deferred.Load()
	}
	return 0
}

// leaderOf returns the Leader of the named projection of this process, or nil.
func (r *Registry) leaderOf(name string) *Leader {
	for key := range r.leaders.Range {
		if l := key.(*Leader); l.name == name {
			return l
		}
	}
	return nil
}

// BeforeRemoval calls SaveDeferred, and keeps the projections from deferring the batch that they are
// processing. A removal goes ahead even if a save fails, because it may be needed on a full disk.
func (r *Registry) BeforeRemoval(ctx context.Context) {
	for key := range r.leaders.Range {
		key.(*Leader).sawRemoval.Store(true)
	}
	r.SaveDeferred(ctx)
}

// SaveDeferred tries to save the positions that the projections of this process have deferred. A
// failure is left to the projection, which saves its position again. If ctx is done first, the
// saves continue in the background, each with a timeout of handoverWait.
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
	if pos := l.deferred.Load(); pos != 0 {
		return l.save(ctx, pos)
	}
	return nil
}

// forgetPosition is called when this process no longer runs the projection.
func (l *Leader) forgetPosition() {
	_ = l.lock(context.Background())
	defer l.unlock()
	l.saved = nil
	l.deferred.Store(0)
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
		l.deferred.Store(0)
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
