package savepoint

import (
	"context"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/projection"
)

// reportPassed is called before archived records are restored to the log. It logs and counts a loss
// for each projection whose position lies among those records.
//
// When a range of records is removed, some engines leave a marker in the feed only at the position
// of the last one. A projection whose position is within the range has then skipped records, but
// does not find out until it reaches the marker. Restoring the records removes the marker, so
// without reportPassed the loss would go unnoticed.
func (db *DB) reportPassed(ctx context.Context, k *kind, id string, records []archive.Record) error {
	feed, ok := contract.As[engine.Feeder](db.eng)
	if !ok || len(records) < 2 {
		return nil
	}
	positions, err := db.projectionPositions(ctx)
	if err != nil {
		return err
	}
	first, last := records[0].Pos, records[len(records)-1].Pos
	for name, pos := range positions {
		if pos < first || pos >= last {
			continue
		}
		if marked, err := feed.Feed(ctx, first-1, 1, func(engine.Record) error { return nil }); err != nil || marked == first {
			return err
		}
		db.log.Error("a projection skipped records because they were in the archive, and will not receive them when they are unarchived: rebuild the projection, unless it read them before they were archived",
			"name", name, "kind", k.name, "id", id, "from_seq", records[0].Seq)
		db.metrics.feeds.update(name, func(s *projection.Status) { s.Losses++ })
	}
	return nil
}
