package bridge

import "context"

type scratchKey struct{}

// WithScratch returns a context that tells savepoint.OpenContext that the database is a temporary
// one of this module, to which the server's environment variables do not apply.
func WithScratch(ctx context.Context) context.Context {
	return context.WithValue(ctx, scratchKey{}, true)
}

// IsScratch reports whether ctx comes from WithScratch.
func IsScratch(ctx context.Context) bool { return ctx.Value(scratchKey{}) != nil }
