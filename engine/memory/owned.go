package memory

import (
	"context"
	"fmt"
	"sync"

	"github.com/liap-tui/savepoint/engine"
)

var _ engine.Owner = (*Owned)(nil)

// Owned is an Engine that has exclusive ownership of its database until [Owned.TakeOver] is called.
// It simulates an engine that holds a lease. Use it to test how your application behaves when
// another process takes over the database.
type Owned struct {
	*Engine
	lost chan struct{}

	fence  sync.RWMutex // held by each write; TakeOver waits for it
	unsure bool
}

// TakeOver transfers ownership of the database to a new engine, and returns that engine. It may be
// called only once.
func (o *Owned) TakeOver() *Owned {
	o.fence.Lock()
	defer o.fence.Unlock()
	next := o.Share().Own()
	close(o.lost)
	return next
}

// SetUnsure(true) simulates a lease that cannot be renewed, so that o is unsure whether it still
// owns the database. [Owned.Held] then returns an error that matches [engine.ErrUnavailable], until
// SetUnsure(false) is called.
func (o *Owned) SetUnsure(unsure bool) {
	o.fence.Lock()
	o.unsure = unsure
	o.fence.Unlock()
}

// Held implements [engine.Owner]. It returns nil while o owns the database. The error matches
// [engine.ErrLost] after [Owned.TakeOver], and [engine.ErrUnavailable] while [Owned.SetUnsure] is
// in effect.
func (o *Owned) Held() error {
	o.fence.RLock()
	defer o.fence.RUnlock()
	return o.held()
}

func (o *Owned) held() error {
	select {
	case <-o.lost:
		return engine.ErrLost
	default:
	}
	if o.unsure {
		return fmt.Errorf("%w: the lease cannot be renewed", engine.ErrUnavailable)
	}
	return nil
}

// Lost implements [engine.Owner]. It returns a channel that [Owned.TakeOver] closes.
func (o *Owned) Lost() <-chan struct{} { return o.lost }

// write calls fn unless another engine owns the database.
func (o *Owned) write(fn func() error) error {
	o.fence.RLock()
	defer o.fence.RUnlock()
	if err := o.held(); err != nil {
		return nothingStored(err)
	}
	return fn()
}

// Commit implements [engine.Engine]. It is like [Engine.Commit], but fails and stores nothing if
// [Owned.Held] returns an error.
func (o *Owned) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	return o.write(func() error { return o.Engine.Commit(ctx, steps, out) })
}

// SetNote implements [engine.Engine]. It is like [Engine.SetNote], but fails and stores nothing if
// [Owned.Held] returns an error.
func (o *Owned) SetNote(ctx context.Context, name string, value []byte) error {
	return o.write(func() error { return o.Engine.SetNote(ctx, name, value) })
}

// SwapNote implements [engine.Engine]. It is like [Engine.SwapNote], but fails and stores nothing
// if [Owned.Held] returns an error.
func (o *Owned) SwapNote(ctx context.Context, name string, old, value []byte) (swapped bool, err error) {
	err = o.write(func() error {
		swapped, err = o.Engine.SwapNote(ctx, name, old, value)
		return err
	})
	return swapped, err
}
