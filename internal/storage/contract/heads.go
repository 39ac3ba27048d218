package contract

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
)

// HeadsByLoad implements the method Heads for an engine that has no faster way than to call Load
// for each machine.
func HeadsByLoad(ctx context.Context, e engine.Engine, machines []string, fn func(machine string, h engine.Head) error) error {
	for _, machine := range machines {
		h, err := e.Load(ctx, machine, engine.LoadRange{}, nil)
		switch {
		case errors.Is(err, engine.ErrDamaged):
			h.Err = err
		case err != nil:
			return err
		case h.Number == 0:
			continue
		}
		if err := fn(machine, h); errors.Is(err, engine.Stop) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

type samplingKey struct{}

// Sampling returns a context for a Scan whose caller needs only some machines, and draws no
// conclusion from the absence of others.
func Sampling(ctx context.Context) context.Context {
	return context.WithValue(ctx, samplingKey{}, true)
}

// IsSampling reports whether ctx comes from [Sampling].
func IsSampling(ctx context.Context) bool { return ctx.Value(samplingKey{}) != nil }
