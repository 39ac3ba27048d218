package contract

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
)

// A LogReader is an engine that can read the events of many machines in one round trip. [As] does
// not validate its results, so the caller must compare them with the machines' heads.
type LogReader interface {
	// Logs calls fn for the events of each machine whose seq is greater than after[machine]. The
	// events of one machine come in seq order.
	Logs(ctx context.Context, after map[string]uint64, fn func(engine.Record) error) error
}
