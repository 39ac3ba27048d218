package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/contract"
)

func tailVerb() *verb {
	o := tailOptions{n: 10}
	return &verb{name: "tail", args: "<file.db>", group: looks, about: "the newest records of all machines", opens: true,
		text: `
Print the newest records of all machines, the newest last. With -json each
record is a line. With -f the records of a running server follow as they come,
until it ends or Ctrl-C; it needs the admin socket.`,
		flags: func(f *flag.FlagSet) {
			f.IntVar(&o.n, "n", o.n, "this `many`")
			f.BoolVar(&o.follow, "f", false, "go on with new records")
			f.StringVar(&o.kind, "kind", "", "only those of machines of this `kind`")
			f.BoolVar(&o.wide, "wide", false, "whole lines, with the phases")
		},
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error { return o.print(ctx, c, d) })
		}}
}

type tailOptions struct {
	n      int
	follow bool
	kind   string
	wide   bool
}

func (o *tailOptions) print(ctx context.Context, c *call, d *database) error {
	if o.follow && d.live == nil {
		return fmt.Errorf("nobody writes to %s, or its server has no admin socket: start it with ADMIN_SOCKET=true or Options.Admin", d.Path())
	}
	if err := checkKind(ctx, d, o.kind); err != nil {
		return err
	}
	p, err := printerFor(ctx, d, c, o.wide)
	if err != nil {
		return err
	}
	p.lines = true
	from, err := lastPosition(ctx, d)
	if err != nil {
		return err
	}
	if o.n > 0 {
		page, err := d.Query(ctx, savepoint.Query{Kind: o.kind, Newest: true, Limit: o.n})
		if err != nil {
			return err
		}
		for _, err := range page.Damaged {
			p.print(&savepoint.AnyRecord{}, err)
		}
		for _, r := range slices.Backward(page.Records) {
			p.print(d.withText(ctx, &r), nil)
			from = max(from, r.Pos)
		}
	}
	if o.follow {
		if err := o.followFrom(ctx, d, p, from); err != nil {
			return err
		}
	}
	return p.end()
}

// lastPosition returns the latest position that has been assigned.
func lastPosition(ctx context.Context, d *database) (uint64, error) {
	f, ok := contract.As[engine.Feeder](d.store)
	if !ok {
		return 0, nil
	}
	h, err := f.History(ctx)
	return h.Last, err
}

// followFrom prints each record after a position as soon as it is durable, until ctx is done.
func (o *tailOptions) followFrom(ctx context.Context, d *database, p *recordPrinter, from uint64) error {
	flush := func() error {
		p.table.flush()
		return p.c.out.Flush()
	}
	if err := flush(); err != nil {
		return err
	}
	for r, err := range d.Feed(ctx, from) {
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, savepoint.ErrUnavailable):
			p.c.note("the server has closed %s", d.Path())
			return nil
		case err != nil && r.Seq == 0:
			return err
		case o.kind != "" && r.Kind != o.kind:
			continue
		}
		d.texts.Forget() // The server records a changed type with the first write that uses it.
		p.print(d.withText(ctx, &r), err)
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}
