package core

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// An Ack is the future result of a write. It is safe for concurrent use.
//
// It must have no exported field, because the root package defines its Ack by it.
type Ack struct {
	// done is the channel that Done returns. It is nil until Done is called, and resolvedDone once
	// the result is known.
	done atomic.Pointer[chan struct{}]
	// group ends once all writes that are committed together with this one have resolved, so
	// Wait needs no channel of its own. It is set under the machine's lock, if the write is queued.
	group *queue.Round

	head   savepoint.Head
	kind   *Kind // of the machine in head
	err    error
	start  time.Time
	digest record.Digest // identifies the write in its token; see digestAfter
	op     Op
	again  bool       // another process changed the machine, so the write may be retried
	stage  queueStage // used only with an EngineTimeout

	repeated bool            // the entire result comes from of, an earlier write with the same Key
	told     atomic.Bool     // a call has returned err, through this Ack or one that shares its outcome
	read     atomic.Bool     // Wait or Err of this very Ack has returned the error
	of       *Ack            // the Ack whose outcome this one shares, apart from the head; or nil
	hookArgs *[]report.Write // arguments for the hooks once the write has finished; nil without hooks
	// unsaved is set if this write stays in memory until a later write stores it, as with Go under
	// SnapshotOnly. A callback that waited for this Ack could block that later write and deadlock,
	// so Wait uses these Marks to detect that it is being called from a callback.
	unsaved *callback.Marks
}

// resolvedDone is the closed channel that all resolved Acks share.
var resolvedDone = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

// NewAck returns an unresolved Ack for a write of the operation o, whose call began at start.
func NewAck(o Op, start time.Time) *Ack { return &Ack{op: o, start: start} }

// resolvedAck returns an Ack for a result that is already durable.
func resolvedAck(h savepoint.Head) *Ack {
	a := &Ack{head: h}
	a.done.Store(resolvedDone)
	return a
}

// RefusedAck returns an Ack that is resolved with an error.
func RefusedAck(err error) *Ack {
	a := &Ack{err: savepoint.Outward(err)}
	a.done.Store(resolvedDone)
	return a
}

// UnfinishedAck returns the Ack of the write that err reports as in doubt, if its caller has
// stopped waiting for it. Otherwise it returns nil.
func UnfinishedAck(err error) *Ack {
	doubt, ok := errors.AsType[*savepoint.InDoubtError](err)
	if !ok {
		return nil
	}
	ack, _ := savepoint.AckOf(doubt).(*Ack)
	return ack
}

// follow returns an Ack that resolves at the same time and with the same error as a, but reports
// the head h. It is for a call that stores nothing itself, but whose result is valid only once the
// write of a is durable.
func (a *Ack) follow(h savepoint.Head) *Ack {
	a = a.outcomeHolder()
	return &Ack{of: a, head: h, unsaved: a.unsaved}
}

// repeat returns the Ack for a duplicate of a's write, that is, a later write with the same
// idempotency key. The new Ack reports the result of a, with Head.Repeated set.
func (a *Ack) repeat() *Ack { return &Ack{of: a, repeated: true} }

// resolve sets the result. It must be called once.
func (a *Ack) resolve(err error) {
	a.err = savepoint.Outward(err)
	awaited := a.done.Swap(resolvedDone)
	if awaited != nil { // Done has been called.
		close(*awaited)
	}
}

// Resolved reports whether the result is known.
func (a *Ack) Resolved() bool { return a.outcomeHolder().done.Load() == resolvedDone }

// Done returns a channel that is closed when the result is known. It implements Ack.Done of the
// root package.
func (a *Ack) Done() <-chan struct{} {
	a = a.outcomeHolder()
	if a.done.Load() == nil {
		c := make(chan struct{})
		// If this fails, another goroutine has set the channel, or the result is known.
		a.done.CompareAndSwap(nil, &c)
	}
	return *a.done.Load()
}

// Wait waits for the result and returns it. If ctx is done first, it returns an *InDoubtError and
// the write continues. It implements Ack.Wait of the root package.
func (a *Ack) Wait(ctx context.Context) (savepoint.Head, error) {
	h, failed, err := a.tell(ctx)
	if failed {
		a.read.Store(true)
	}
	return h, err
}

// Err waits for the result and returns its error, which is nil if the write is durable. It
// implements Ack.Err of the root package.
func (a *Ack) Err() error {
	_, err := a.Wait(context.Background())
	return err
}

// Head waits for the result and returns the machine's head after the write, or the zero Head after
// an error. It implements Ack.Head of the root package.
func (a *Ack) Head() savepoint.Head {
	h, _, err := a.tell(context.Background())
	if err != nil {
		return savepoint.Head{}
	}
	return h
}

// tell is like wait, and sets told. failed reports whether err is the write's own error.
func (a *Ack) tell(ctx context.Context) (h savepoint.Head, failed bool, err error) {
	h, err = a.wait(ctx)
	w := a.outcomeHolder()
	if err != nil {
		isResult := w.Resolved() && errors.Is(err, w.err)
		failed = isResult || (w.kind != nil && w.kind.timeout.Caused(err))
	}
	if failed {
		w.told.Store(true)
	}
	return h, failed, err
}

// wait is like Wait, for a caller other than the writer.
func (a *Ack) wait(ctx context.Context) (savepoint.Head, error) {
	if a.Resolved() {
		return a.result()
	}
	w := a.outcomeHolder()
	if w.kind != nil {
		if err := w.kind.callbacks.CheckAlone(); err != nil {
			return savepoint.Head{}, savepoint.Outward(err)
		}
	}
	if a.unsaved != nil {
		err := a.unsaved.Await(ctx, a.await)
		if err != nil && errors.Is(err, savepoint.ErrNested) {
			return savepoint.Head{}, savepoint.Outward(err)
		}
	}
	if w.group == nil {
		_ = w.await(ctx)
	} else {
		if w.kind != nil && w.kind.timeout != nil {
			if err := w.kind.timeout.withdrawLate(ctx, w); err != nil {
				return savepoint.Head{}, savepoint.Outward(err)
			}
		}
		w.group.Wait(ctx.Done())
	}
	if !w.Resolved() {
		write := token(w.kind.KeyOf(w.head.ID), w.head.Seq, w.digest)
		cause := fmt.Errorf("the caller stopped waiting: %w", context.Cause(ctx))
		return savepoint.Head{}, savepoint.NewInDoubtError(write, cause, true, a)
	}
	return a.result()
}

// await waits until the result is known or ctx is done.
func (a *Ack) await(ctx context.Context) error {
	a.outcomeHolder().group.Hurry()
	select {
	case <-a.Done():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Peek returns the outcome, if it is known, without counting as a report to the application.
func (a *Ack) Peek() (done bool, err error) {
	if a.Resolved() {
		return true, a.outcomeHolder().err
	}
	return false, nil
}

// OwnError returns the error that a resolved Ack holds itself. It is nil for an Ack that shares the
// outcome of another write.
func (a *Ack) OwnError() error { return a.err }

// WasRead reports whether Wait or Err has returned the error.
func (a *Ack) WasRead() bool { return a.read.Load() }

// describe gives the Ack the result of w, after which the machine has the head h.
func (a *Ack) describe(k *Kind, id string, w *engine.Write, h *record.Head) {
	a.head = PublicHead(k, id, w.Seq, h)
	a.kind = k
	a.digest = digestAfter(w, h)
}

// LostToOtherProcess reports whether the write failed because another process changed the machine
// first, and so may be retried. The Ack must be resolved.
func (a *Ack) LostToOtherProcess() bool { return a.again || (a.of != nil && a.of.again) }

// retriedByLibrary reports whether the library itself retries the failed write because another
// process wrote first. Retrying Go and GoUpdate is left to the caller.
func (a *Ack) retriedByLibrary() bool { return a.again && !a.op.async() }

// result returns the result of a resolved Ack.
func (a *Ack) result() (savepoint.Head, error) {
	switch {
	case a.repeated:
		h, err := a.of.result()
		h.Repeated = err == nil
		return h, err
	case a.of != nil:
		return a.head, a.of.err
	}
	return a.head, a.err
}

// outcomeHolder returns the Ack that holds the outcome: a.of if a shares the outcome of another
// write, and otherwise a itself.
func (a *Ack) outcomeHolder() *Ack {
	if a.of != nil {
		return a.of
	}
	return a
}
