package memory

import (
	"context"
	"strconv"

	"github.com/liap-tui/savepoint/engine"
)

var _ engine.ChangeTracker = (*Engine)(nil)

// Changes implements [engine.ChangeTracker]. It returns the machines whose key starts with prefix
// and that have been written to since an earlier call of Changes. To identify that call, pass the
// Mark field of its result as the argument since. In this engine, a Mark is the number of writes so
// far.
func (e *Engine) Changes(ctx context.Context, prefix, since string) (engine.Changes, error) {
	if err := e.rlock(ctx); err != nil {
		return engine.Changes{}, err
	}
	defer e.mu.RUnlock()
	seen, err := strconv.ParseUint(since, 10, 64)
	c := engine.Changes{Unknown: err != nil, Mark: strconv.FormatUint(e.writes, 10)}
	if c.Unknown || seen == e.writes {
		return c, nil
	}
	for m := range e.order.scan(prefix, "") {
		if m.written > seen {
			c.Machines = append(c.Machines, m.key)
		}
	}
	return c, nil
}
