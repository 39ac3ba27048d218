package salvage

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// indexIsStale reports whether the index pages of the new file, which e has open, lack any of its
// events. Pages that an uncertain root has led to may predate a restore, and would then hide the
// restored events.
func (s *salvage) indexIsStale(ctx context.Context, e engine.Engine) (bool, error) {
	var indexed int64
	_, err := e.Feed(ctx, 0, 0, func(r engine.Record) error {
		if r.Err == nil {
			indexed++
		}
		return nil
	})
	return err != nil || indexed != s.report.Records, ctx.Err()
}

// dropIndex removes the index pages of the new file, which must be closed. The next opening rebuilds
// them.
func (s *salvage) dropIndex(temp string) error {
	s.hasIndex = false
	return buckets.Guarded(func() error {
		h, err := buckets.Open(temp, buckets.Options{})
		if err != nil {
			return err
		}
		err = h.Write(func(tx *buckets.Tx) error {
			return feedindex.NewWriter(&layout.Writer{Tx: tx}).RemovePages(&tx.Positions, feedindex.PageKey{Last: engine.All})
		}, (*buckets.Tx).Commit)
		return errors.Join(err, h.Close())
	})
}
