package cli

import (
	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/threshold"
)

var (
	// firstBatch is the number of records that log -newest and -field read before they print any.
	firstBatch = threshold.New("cli.firstBatch", 1024, 2)

	// largestBatch is the number of bytes of data at which a batch ends. The changes that -field
	// holds for a batch may have as many again.
	largestBatch = threshold.New("cli.largestBatch", 8<<20, 4<<10)
)

// A batch holds records until their states can be compared in ascending order. Each batch is larger
// than all earlier ones together, up to largestBatch, which keeps the number of replays small.
type batch struct {
	rows  []logRow
	size  int // of the data in rows
	taken int // the number of rows in earlier batches
}

type logRow struct {
	savepoint.AnyRecord
	err     error
	changes []display.Change

	compared bool // see fieldPrinter.compare
}

func (b *batch) add(r *savepoint.AnyRecord, err error) {
	b.rows = append(b.rows, logRow{AnyRecord: *r, err: err})
	b.size += display.RecordSize(r)
}

// isFull reports whether the batch should end. The first batch has up to first records.
func (b *batch) isFull(first int) bool {
	return len(b.rows) >= b.taken+first || b.size >= largestBatch
}

// take returns the rows, and starts the next batch. That reuses their array, so the caller must
// clear them to release their data.
func (b *batch) take() []logRow {
	rows := b.rows
	*b = batch{rows: rows[:0], taken: b.taken + len(rows)}
	return rows
}
