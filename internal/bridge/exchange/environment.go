package exchange

import "context"

type (
	scratchKey  struct{}
	unbackedKey struct{}
)

// WithScratch returns a context that tells savepoint.OpenContext that the database is a temporary
// one of this module, or is opened by a command. It is not expected to have the server's backup and
// other settings.
func WithScratch(ctx context.Context) context.Context {
	return context.WithValue(ctx, scratchKey{}, true)
}

// IsScratch reports whether ctx comes from WithScratch.
func IsScratch(ctx context.Context) bool { return ctx.Value(scratchKey{}) != nil }

// WithoutBackup returns a context that tells savepoint.OpenContext that a command needs the
// file's backup, if there is one, and that its settings name none. Open cannot see that itself,
// because a command never passes the backup on.
func WithoutBackup(ctx context.Context) context.Context {
	return context.WithValue(ctx, unbackedKey{}, true)
}

// NeedsBackup reports whether Open must reject a file that records a backup if the options lack it.
func NeedsBackup(ctx context.Context) bool { return !IsScratch(ctx) || ctx.Value(unbackedKey{}) != nil }
