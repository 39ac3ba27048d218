package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/readable"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// firstBatch is the number of records that log -newest reads before it prints any.
var firstBatch = threshold.New("cli.firstBatch", 1024, 2)

// A historyPrinter prints the records of one machine, and each save as the changes that it made.
type historyPrinter struct {
	*recordPrinter
	d       *database
	history *readable.History

	// A replay only runs forward, so records that come latest first are held in batches. Each is
	// larger than all earlier ones together, which keeps the number of replays small.
	newest  bool
	held    []logRow
	printed int

	registered bool  // registering the kind has been tried
	unknown    error // why the changes of a save are unknown
}

type logRow struct {
	savepoint.AnyRecord
	err     error
	changes []string
}

func (p *historyPrinter) add(ctx context.Context, r *savepoint.AnyRecord, err error) {
	p.held = append(p.held, logRow{AnyRecord: *r, err: err})
	if !p.newest || p.c.json || len(p.held) >= p.printed+firstBatch || len(p.held) == 1 && !p.history.IsSave(&r.Meta) {
		p.flush(ctx)
	}
}

func (p *historyPrinter) flush(ctx context.Context) {
	for i, r := range slices.Backward(p.held) {
		if r.err == nil && !p.c.json && p.history.IsSave(&r.Meta) {
			p.held[i].changes = p.changes(ctx, &r.AnyRecord)
		}
	}
	for _, r := range p.held {
		p.print(&r.AnyRecord, r.err, r.changes...)
	}
	p.printed, p.held = p.printed+len(p.held), p.held[:0]
}

// changes returns what a save changed, or nil if that is unknown.
func (p *historyPrinter) changes(ctx context.Context, r *savepoint.AnyRecord) []string {
	lines, err := p.history.Changes(ctx, r)
	if err != nil && !p.registered { // The states are neither stored nor available from a server.
		p.registered = true
		p.history.Release()
		if _, err = p.d.program.machines(ctx, p.d.DB, r.Kind); err == nil {
			lines, err = p.history.Changes(ctx, r)
		}
	}
	if err != nil && p.unknown == nil {
		p.unknown = err
	}
	if err == nil && len(lines) == 0 {
		return []string{"no field changed"}
	}
	return lines
}

// finish is like end, but first prints the records that are held.
func (p *historyPrinter) finish(ctx context.Context) error {
	p.flush(ctx)
	err := p.end()
	if p.unknown != nil {
		p.c.note("some saves are shown as stored, not as changes: %s", printable(strings.TrimPrefix(p.unknown.Error(), "savepoint: ")))
	}
	return err
}
