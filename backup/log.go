package backup

import (
	"context"
	"errors"
	"time"
)

// logWriter writes the log of a generation.
type logWriter struct {
	k      *Continuous
	g      generation
	linked bool   // the log continues that of another generation; guarded by Continuous.mu
	skip   uint64 // changes up to this one are in that log

	next  *packed // that is being stored
	short []segment
	joint packed // has the changes of those in short, which follow each other
}

// ship stores all changes that wait.
func (w *logWriter) ship(ctx context.Context) error {
	err := w.start(ctx)
	for err == nil {
		if w.next == nil {
			if w.next = w.k.take(); w.next == nil {
				w.k.stored(0)
				return nil
			}
		}
		if err = w.store(ctx, w.next); err == nil {
			w.next = nil
		}
	}
	if ctx.Err() == nil {
		w.k.failed(err)
	}
	return err
}

// store stores p, unless another generation has its changes already.
func (w *logWriter) store(ctx context.Context, p *packed) error {
	if p.head.Last <= w.skip {
		w.k.stored(p.size)
		return nil
	}
	if p.object == nil {
		if err := errors.Join(p.skip(w.skip), p.seal()); err != nil {
			return err
		}
	}
	left := w.k.c.left.Load()
	err := w.k.c.put(ctx, w.g.object(p.name()), p.object)
	p.failed = p.failed || err != nil || w.k.c.left.Load() > left
	if err != nil {
		return err
	}
	w.k.stored(p.size)
	w.join(ctx, p)
	w.k.reuse(p)
	return nil
}

// Small segments are joined, so that a log of days is not a million objects.
const (
	joinAfter = 64
	joinBytes = 4 << 20
	joinLeast = 256 << 10 // a longer segment stays as it is
)

// joinTime is how long that may take. Newer changes wait meanwhile.
const joinTime = 5 * time.Second

// join stores the small segments before and including p as one, and removes them, if there are enough.
func (w *logWriter) join(ctx context.Context, p *packed) {
	if len(p.body) >= joinLeast {
		w.short, w.joint = nil, packed{}
		return
	}
	if n := len(w.short); n == 0 || w.short[n-1].last+1 != p.first || len(w.joint.body)+len(p.body) > segmentSize {
		w.short, w.joint = nil, packed{}
	}
	w.short = append(w.short, p.segment)
	w.joint.join(p)
	if len(w.short) < joinAfter && len(w.joint.body) < joinBytes {
		return
	}
	if len(w.short) > 1 {
		ctx, cancel := context.WithTimeout(ctx, joinTime)
		defer cancel()
		err := w.joint.seal()
		if err == nil {
			err = w.k.c.put(ctx, w.g.object(w.joint.name()), w.joint.object)
		}
		for i := 0; err == nil && i < len(w.short); i++ {
			err = w.k.c.delete(ctx, w.g.object(w.short[i].name()))
		}
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) { // Everything is stored, in more objects.
			w.k.log.Warn("segments of the continuous backup were not joined", "error", err)
		}
	}
	w.short, w.joint = nil, packed{}
}
