package exchange

import (
	"context"
	"log/slog"
)

type warningsKey struct{}

// WithWarnings makes Verify log its warnings to log. Commands that only read discard the log of
// their database.
func WithWarnings(ctx context.Context, log *slog.Logger) context.Context {
	return context.WithValue(ctx, warningsKey{}, log)
}

// Warnings returns the logger that was passed to WithWarnings, or else fallback.
func Warnings(ctx context.Context, fallback *slog.Logger) *slog.Logger {
	if log, ok := ctx.Value(warningsKey{}).(*slog.Logger); ok {
		return log
	}
	return fallback
}
