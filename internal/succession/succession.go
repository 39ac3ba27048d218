// Package succession lets one server pass a database file and its backup to the next without a gap.
package succession

import "context"

// Leaving tells DB.Shutdown that another process is waiting for the file. Shutdown then finishes
// the continuous backup after it has closed the file, does not release the backup's lease, and does
// not shorten the file.
type Leaving struct {
	// LastCall is called after the work that can be done while writes still succeed. If it returns
	// an error, Shutdown returns that error and the database stays open.
	LastCall func() error
	// Released is called when the file has been closed, even if that has failed.
	Released func()
}

type (
	leavingKey  struct{}
	arrivingKey struct{}
)

// WithLeaving returns a context for DB.Shutdown.
func WithLeaving(ctx context.Context, l Leaving) context.Context {
	return context.WithValue(ctx, leavingKey{}, &l)
}

// LeavingOf returns the argument of [WithLeaving], or nil.
func LeavingOf(ctx context.Context) *Leaving {
	l, _ := ctx.Value(leavingKey{}).(*Leaving)
	return l
}

// WithArriving returns a context for savepoint.OpenContext, which says that a server has just
// released the file. The channel finished must be closed when that server's Shutdown has returned
// or its process has died. The continuous backup waits for that, but Open does not, unless the
// backup is strict. Open checks the file like a large one: each page before its first use.
func WithArriving(ctx context.Context, finished <-chan struct{}) context.Context {
	return context.WithValue(ctx, arrivingKey{}, finished)
}

// Arriving returns the argument of [WithArriving], or nil.
func Arriving(ctx context.Context) (finished <-chan struct{}) {
	finished, _ = ctx.Value(arrivingKey{}).(<-chan struct{})
	return finished
}
