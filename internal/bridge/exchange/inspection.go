package exchange

import "context"

type inspectionKey struct{}

// WithInspection marks the calls of DB.States under the returned context as an operator's. An
// operator looks at broken states on purpose, so those reads do not affect DB.Health.
func WithInspection(ctx context.Context) context.Context {
	return context.WithValue(ctx, inspectionKey{}, true)
}

// IsInspection reports whether ctx comes from WithInspection.
func IsInspection(ctx context.Context) bool { return ctx.Value(inspectionKey{}) != nil }
