package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A historyPrinter prints the records of one machine, and each save as the changes that it made.
type historyPrinter struct {
	*recordPrinter
	d       *database
	history *display.History

	// A replay only runs forward, so records that come latest first are held in batches.
	newest  bool
	held    batch
	printed int
}

func (p *historyPrinter) add(ctx context.Context, r *savepoint.AnyRecord, err error) {
	p.held.add(r, err)
	if !p.newest || p.c.json || p.held.isFull(firstBatch) || (len(p.held.rows) == 1 && !p.history.IsSave(&r.Meta)) {
		p.flush(ctx)
	}
}

func (p *historyPrinter) flush(ctx context.Context) {
	rows := p.held.take()
	for i := range slices.Backward(rows) {
		if r := &rows[i]; r.err == nil && !p.c.json && p.history.IsSave(&r.Meta) {
			r.changes = p.changes(ctx, p.d, p.history, &r.AnyRecord)
		}
	}
	for i := range rows {
		r := &rows[i]
		p.print(&r.AnyRecord, r.err, r.changes...)
	}
	p.printed += len(rows)
	clear(rows)
}

// changes returns what a save changed, or nil if that is unknown.
func (p *recordPrinter) changes(ctx context.Context, d *database, history *display.History, r *savepoint.AnyRecord) []display.Change {
	lines, err := history.Changes(ctx, r)
	if err != nil && !p.registered[r.Kind] { // The states are neither stored nor available from a server.
		p.registered[r.Kind] = true
		history.Release()
		if _, err = d.program.machines(ctx, d.DB, r.Kind); err == nil {
			lines, err = history.Changes(ctx, r)
		}
	}
	if err != nil && p.unknown == nil {
		p.unknown = err
	}
	if err == nil && len(lines) == 0 {
		return []display.Change{{Line: "no field changed"}}
	}
	return lines
}

// finish is like end, but first prints the records that are held.
func (p *historyPrinter) finish(ctx context.Context) error {
	p.flush(ctx)
	return p.end()
}

// printAll prints records of any machines, each save as its changes. It replays each machine once.
func (p *recordPrinter) printAll(ctx context.Context, d *database, records ...savepoint.AnyRecord) {
	byMachine := map[[2]string][]int{}
	for i, r := range records {
		if key := [2]string{r.Kind, r.ID}; !p.c.json && p.csv == nil && (r.Name == record.Changed || r.Name == record.Replaced) {
			byMachine[key] = append(byMachine[key], i)
		}
	}
	changes := make([][]display.Change, len(records))
	for key, indexes := range byMachine {
		slices.SortFunc(indexes, func(a, b int) int { return cmp.Compare(records[a].Seq, records[b].Seq) })
		history := d.texts.History(ctx, key[0], key[1])
		for _, i := range indexes {
			if history.IsSave(&records[i].Meta) {
				changes[i] = p.changes(ctx, d, history, &records[i])
			}
		}
		history.Release()
	}
	for i := range records {
		p.print(d.withText(ctx, &records[i]), nil, changes[i]...)
	}
}
