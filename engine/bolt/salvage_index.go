package bolt

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
)

// dropStaleIndex removes the index pages of the new file, which e has open, if they lack any of its
// events. Pages that an uncertain root has led to may predate a restore, and would then hide the
// restored events. It reports whether it has removed them; the next opening rebuilds them.
func (s *salvage) dropStaleIndex(ctx context.Context, e *Engine) (bool, error) {
	var indexed int64
	_, err := e.Feed(ctx, 0, 0, func(r engine.Record) error {
		if r.Err == nil {
			indexed++
		}
		return nil
	})
	if ctx.Err() != nil || (err == nil && indexed == s.report.Records) {
		return false, ctx.Err()
	}
	r := indexRepair{e: e}
	return true, r.update(func(tx *txn, b *batch) error {
		return b.index.removePages(&tx.positions, indexPageKey{last: engine.All})
	})
}
