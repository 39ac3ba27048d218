package cli

import (
	"context"
	"errors"
	"flag"

	"github.com/liap-tui/savepoint"
)

func logVerb() *verb {
	var r savepoint.EventRange
	var wide bool
	since, until := timeFlag{}, timeFlag{ahead: true}
	return &verb{name: "log", args: "<file.db> <machine>", group: looks, about: "what happened to a machine", opens: true,
		text: `
Print the records of a machine: number, time, event, actor, and what the event
holds. What the library has stored by itself is in brackets.`,
		flags: func(f *flag.FlagSet) {
			f.Uint64Var(&r.After, "after", 0, "only records after this `number`")
			f.Uint64Var(&r.To, "to", 0, "only records up to this `number`")
			f.Var(&since, "since", "only records from this `time` on, or how long ago it was")
			f.Var(&until, "until", "only records up to this `time`, or how long ago it was")
			f.BoolVar(&r.Newest, "newest", false, "the newest first")
			f.IntVar(&r.Limit, "n", 0, "at most this `many`")
			f.BoolVar(&wide, "wide", false, "whole lines, with the phases")
		},
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error {
				head, err := d.find(ctx, c.args[1])
				if err != nil {
					return err
				}
				p, most := newRecordPrinter(c, false, wide), r.Limit
				if !since.IsZero() || !until.IsZero() {
					r.Limit = 0 // the limit applies after filtering by time
				}
				printed := 0
				for r, err := range d.records(ctx, head, r) {
					if err == nil && (!since.IsZero() && r.Time.Before(since.Time) || !until.IsZero() && r.Time.After(until.Time)) {
						continue
					}
					if err != nil && r.Seq == 0 {
						return errors.Join(p.end(), err)
					}
					p.print(&r, err)
					if printed++; printed == most {
						break
					}
				}
				if err := p.end(); err != nil || r.Newest || !since.IsZero() {
					return err
				}
				_, base, err := headOf(ctx, d.DB, head.Kind, head.ID)
				if base > r.After {
					c.note("its records up to %s are not in the database: %s", thousands(base), archivedHelp)
				}
				return err
			})
		}}
}
