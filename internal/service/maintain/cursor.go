package maintain

import (
	"cmp"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
)

// A cursor is how far a job has got in one kind.
//
// The cursor of a large kind is stored in the kind's catalog.Progress. Each pass then sweeps only a
// slice of the kind, and the next pass or process continues from there, so that the work after a
// start does not grow with the age of the file. The cursor is only in memory if the kind is small,
// or if the note cannot be written. A restart would lose it, so the sweep runs to its end at once.
type cursor struct {
	catalog.Progress
	kind   *catalog.Kind
	sweep  func(*catalog.Progress) *catalog.Sweep // selects the job's own
	stored bool

	evenIfSmall bool // the cursor of a small kind is stored too
}

// open decides where the cursor is kept during the next pass.
func (c *cursor) open(ctx context.Context) error {
	if !c.stored && !c.ended() { // An error has interrupted a sweep that the note knows nothing of.
		return nil
	}
	note, err := c.kind.Progress(ctx)
	if err != nil {
		return err
	}
	large, err := c.kind.IsLarge(ctx)
	if err != nil {
		return err
	}
	c.stored = large || c.evenIfSmall || c.sweep(&note).Laps > 0 // The kind may have shrunk during a sweep.
	if c.stored {
		c.Progress = note
	}
	return nil
}

// update changes the cursor. It may call change more than once, because other processes may advance
// a stored cursor too.
func (c *cursor) update(ctx context.Context, change func(*catalog.Progress)) error {
	if c.stored {
		changed := c.Progress
		err := c.kind.UpdateProgress(ctx, func(p *catalog.Progress) {
			change(p)
			changed = *p
		})
		if err == nil {
			c.Progress = changed
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, engine.ErrUnavailable) || errors.Is(err, engine.ErrClosed) {
			return err
		}
		c.stored = false // The disk may be full.
	}
	change(&c.Progress)
	return nil
}

// renew makes the sweep visit every machine at least once more.
func (c *cursor) renew(ctx context.Context) error {
	return c.update(ctx, func(p *catalog.Progress) { c.sweep(p).Renew() })
}

// ended reports whether the sweep has no machines left.
func (c *cursor) ended() bool { return c.sweep(&c.Progress).Laps == 0 }

// continueSweep visits the next slice of the sweep.
func (c *cursor) continueSweep(ctx context.Context, p *Pass) error {
	if err := c.update(ctx, func(*catalog.Progress) {}); err != nil { // A purge may have moved it.
		return err
	}
	for left := int(p.Catalog.SweepSize()); !c.ended() && (left > 0 || !c.stored); left -= p.Page {
		from := c.sweep(&c.Progress).Next
		if err := p.Sweep(ctx, from, func(last string) error {
			return cmp.Or(c.kind.WithNextID(ctx, last, func(next string) error {
				return c.update(ctx, func(p *catalog.Progress) { c.sweep(p).Advance(from, next) })
			}), engine.Stop)
		}); err != nil {
			return err
		}
	}
	return nil
}
