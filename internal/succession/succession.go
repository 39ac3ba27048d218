// Package succession lets a server hand a database file and its continuous backup over to the next
// server process, without an interruption of service.
//
// Its values travel in contexts, because they must pass through public functions: OpenContext,
// DB.Shutdown, and the continuous backup's Close.
package succession

import (
	"context"
	"errors"
)

// Leaving tells DB.Shutdown that another process is waiting for the file. Shutdown then finishes
// the continuous backup after it has closed the file, does not release the backup's lease, and does
// not shorten the file.
type Leaving struct {
	// LastCall is the last chance to cancel the shutdown. Shutdown calls it after doing all the
	// work that is possible while the database still accepts writes. If LastCall returns an error,
	// Shutdown returns that error and the database stays open.
	LastCall func() error
	// Prepared is set if an earlier Shutdown has just done that work, and was canceled by LastCall.
	Prepared bool
	// Released is called after the file has been closed, even if closing it failed.
	Released func()

	// NewRules is set if the other process changes a rule, and so needs a snapshot of each machine.
	// If Shutdown cannot store them, it returns ErrUnstored before LastCall, and the database stays
	// open. If that only shows later, Shutdown passes the error to Canceled, and closes the file.
	NewRules bool
	Canceled func(error)
	// Checkpointed, if not nil, is called at the end of each checkpoint before LastCall. It lets
	// tests make the moves that arrive during a checkpoint.
	Checkpointed func()
}

// ErrUnstored cancels a handover to a release with other rules.
var ErrUnstored = errors.New("the new release changes a rule, but the running one cannot store the snapshots that keep the games as they were played; remove the cause, and deploy again")

type (
	leavingKey   struct{}
	arrivingKey  struct{}
	settledKey   struct{}
	returningKey struct{}
	warmKey      struct{}
	headsKey     struct{}
)

// WithLeaving returns a context that carries l. Pass it to DB.Shutdown when another process is
// waiting for the file.
func WithLeaving(ctx context.Context, l Leaving) context.Context {
	return context.WithValue(ctx, leavingKey{}, &l)
}

// LeavingOf returns the argument of [WithLeaving], or nil.
func LeavingOf(ctx context.Context) *Leaving {
	l, _ := ctx.Value(leavingKey{}).(*Leaving)
	return l
}

// WithArriving returns a context that tells savepoint.OpenContext that another server has just
// released the file. The caller must close the channel finished when that server's Shutdown has
// returned or its process has died. The continuous backup waits for the channel. Open waits for it
// only if the backup is strict.
//
// To start quickly, Open then checks each page of the file just before its first use, as it does
// for large files.
func WithArriving(ctx context.Context, finished <-chan struct{}) context.Context {
	return context.WithValue(ctx, arrivingKey{}, finished)
}

// Arriving returns the argument of [WithArriving], or nil.
func Arriving(ctx context.Context) (finished <-chan struct{}) {
	finished, _ = ctx.Value(arrivingKey{}).(<-chan struct{})
	return finished
}

// WithSettled returns a context that tells savepoint.OpenContext that the previous server may still
// take the file back, until the channel settled is closed. Its archive stays in place until then.
func WithSettled(ctx context.Context, settled <-chan struct{}) context.Context {
	return context.WithValue(ctx, settledKey{}, settled)
}

// Settled returns the argument of [WithSettled], or nil.
func Settled(ctx context.Context) (settled <-chan struct{}) {
	settled, _ = ctx.Value(settledKey{}).(<-chan struct{})
	return settled
}

// WithReturning returns a context that tells savepoint.OpenContext that this process takes the file
// back from a successor that has failed.
func WithReturning(ctx context.Context) context.Context {
	return context.WithValue(ctx, returningKey{}, true)
}

// Returning reports whether ctx comes from [WithReturning].
func Returning(ctx context.Context) bool { return ctx.Value(returningKey{}) != nil }

// WithWarmStart returns a context that passes the states that a new process has prepared to
// savepoint.OpenContext. warm is nil or a result of the bridge's WarmUp.
func WithWarmStart(ctx context.Context, warm any) context.Context {
	return context.WithValue(ctx, warmKey{}, warm)
}

// WarmStart returns the argument of [WithWarmStart], or nil.
func WarmStart(ctx context.Context) any { return ctx.Value(warmKey{}) }

// WithComparedHeads returns a context that tells savepoint.OpenContext with which checksum of the
// heads the previous server has closed the file, after it had found that none is lost. sum is "" or
// a result of the bridge's ComparedHeads.
func WithComparedHeads(ctx context.Context, sum string) context.Context {
	return context.WithValue(ctx, headsKey{}, sum)
}

// ComparedHeads returns the argument of [WithComparedHeads], or "".
func ComparedHeads(ctx context.Context) string {
	sum, _ := ctx.Value(headsKey{}).(string)
	return sum
}
