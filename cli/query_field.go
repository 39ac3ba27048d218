package cli

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint"
)

// queryField is like query, but prints only the records that changed the value at path, and ends
// the output.
func (p *recordPrinter) queryField(ctx context.Context, d *database, q savepoint.Query, path *pathFlag) (more bool, err error) {
	// Registering a kind for its states would change how d decodes the remaining records.
	err = p.c.read(ctx, func(states *database) error {
		f := newFieldPrinter(p, states, path, q.Limit)
		err := f.printField(ctx, func(yield func(savepoint.AnyRecord, error) bool) { p.search(ctx, d, q, yield) })
		more = f.isFull()
		return errors.Join(f.lackedTypes, err)
	})
	return more, err
}

// search yields all records that q matches, whatever its limit, and prints the unreadable ones.
func (p *recordPrinter) search(ctx context.Context, d *database, q savepoint.Query, yield func(savepoint.AnyRecord, error) bool) {
	if q.Limit == 0 || q.Limit > queryPage {
		q.Limit = queryPage
	}
	for {
		page, err := d.Query(ctx, q)
		if err != nil {
			yield(savepoint.AnyRecord{}, err)
			return
		}
		for _, err := range page.Damaged {
			p.print(&savepoint.AnyRecord{}, err)
		}
		for i := range page.Records {
			if !yield(*d.withText(ctx, &page.Records[i]), nil) {
				return
			}
		}
		if page.Next == "" {
			return
		}
		q.Cursor, q.Limit = page.Next, min(2*q.Limit, queryPage)
	}
}
