package core

import (
	"context"
	"errors"
	"fmt"
)

// WithCause adds the cause of ctx to an error that matches only ctx.Err(), as an engine's does.
func WithCause(ctx context.Context, err error) error {
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) && !errors.Is(err, context.Cause(ctx)) {
		return fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return err
}
