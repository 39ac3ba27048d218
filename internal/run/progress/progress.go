// Package progress lets a command follow a check or a rekey, which reads the entire database.
package progress

import "context"

type onRead struct{}

// WithRead returns a context that makes the methods Check, KeyUse and Rekey of an engine report
// their progress. They read the database in chunks, and call fn after each chunk with the chunk's
// size in bytes. fn must not call the engine.
func WithRead(ctx context.Context, fn func(read int64)) context.Context {
	return context.WithValue(ctx, onRead{}, fn)
}

// HaveRead reports progress: an engine calls it after reading a chunk of the database, with the
// chunk's size in bytes. HaveRead passes that size to the function that [WithRead] attached to ctx,
// if any. The engine must not hold its locks during the call.
func HaveRead(ctx context.Context, read int64) {
	if fn, ok := ctx.Value(onRead{}).(func(int64)); ok {
		fn(read)
	}
}
