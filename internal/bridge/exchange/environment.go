package exchange

import "context"

type scratchKey struct{}

// WithScratch returns a context that tells savepoint.OpenContext that the database is a temporary
// one of this module, or is opened by a command. It is not expected to have the server's backup and
// other settings.
func WithScratch(ctx context.Context) context.Context {
	return context.WithValue(ctx, scratchKey{}, true)
}

// IsScratch reports whether ctx comes from WithScratch.
func IsScratch(ctx context.Context) bool { return ctx.Value(scratchKey{}) != nil }
