package catalog

import (
	"context"

	"github.com/liap-tui/savepoint/internal/callback"
)

// RetentionPlace returns the ID at which an interrupted retention pass continues, or "" if no pass
// was interrupted in this kind.
func (k *Kind) RetentionPlace(ctx context.Context) (id string, err error) {
	p, err := k.Progress(ctx)
	if p.Retain.Laps > 0 { // This is a sweep of release 0.3.0, which is independent of its passes.
		return "", err
	}
	return p.Retain.Next, err
}

// SetRetentionPlace stores that the retention pass continues with the machine that follows the ID
// after, or with the first machine if after is empty. It reports whether there is such a machine.
func (k *Kind) SetRetentionPlace(ctx context.Context, after string) (stored bool, err error) {
	if err := k.noting.Acquire(ctx, k.db.Callbacks, callback.Library); err != nil {
		return false, err
	}
	defer k.noting.Release()
	next, err := k.idsAfter(ctx, after, 1)
	if err != nil || len(next) == 0 {
		return false, err
	}
	return true, k.setRetain(ctx, next[0])
}

// ClearRetentionPlace stores that no retention pass is under way in this kind.
func (k *Kind) ClearRetentionPlace(ctx context.Context) error { return k.setRetain(ctx, "") }

func (k *Kind) setRetain(ctx context.Context, next string) error {
	return k.UpdateProgress(ctx, func(p *Progress) { p.Retain, p.Retained = sweep{Next: next}, retainedUpTo{} })
}
