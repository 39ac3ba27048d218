package cli

import (
	"context"
	"errors"
	"flag"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

func logCommand() *command {
	var r savepoint.EventRange
	var wide bool
	since, until := timeFlag{}, timeFlag{ahead: true}
	return &command{name: "log", args: "<file.db> <machine>", group: groupInspect, summary: "show the records of a machine", opens: true,
		text: `
Print the records of a machine: seq, time, event name, actor and event data.
Records that the library wrote itself are shown in brackets.

A save is shown as its changes, such as Players[1].Score: 0 → 14, with paths
that "set" accepts. &Players[1] is a pointer to that element, and (absent) is a
missing entry or element. A removed element has its old index. (saved) marks a
record that holds the full state. -json prints the stored record instead.`,
		flags: func(f *flag.FlagSet) {
			f.Uint64Var(&r.After, "after", 0, "show only records after this `seq`")
			f.Uint64Var(&r.To, "to", 0, "show only records up to this `seq`")
			f.Var(&since, "since", "show only records since this `time` or age (such as 10m)")
			f.Var(&until, "until", "show only records up to this `time` or age (such as 10m)")
			f.BoolVar(&r.Newest, "newest", false, "show the latest records first")
			f.IntVar(&r.Limit, "n", 0, "show at most `n` records")
			f.BoolVar(&wide, "wide", false, "show phases, and do not truncate lines")
		},
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error {
				head, err := d.find(ctx, c.args[1])
				if err != nil {
					return err
				}
				p := historyPrinter{recordPrinter: newRecordPrinter(c, false, wide), d: d, history: d.texts.History(ctx, head.Kind, head.ID), newest: r.Newest}
				defer p.history.Release()
				most := r.Limit
				if !since.IsZero() || !until.IsZero() {
					r.Limit = 0 // the limit applies after filtering by time
				}
				printed := 0
				for r, err := range d.records(ctx, head, r) {
					if err == nil && (!since.IsZero() && r.Time.Before(since.Time) || !until.IsZero() && r.Time.After(until.Time)) {
						continue
					}
					if err != nil && r.Seq == 0 {
						return errors.Join(p.finish(ctx), err)
					}
					p.add(ctx, &r, err)
					if printed++; printed == most {
						break
					}
				}
				if err := p.finish(ctx); err != nil || r.Newest || !since.IsZero() {
					return err
				}
				_, base, err := headOf(ctx, d.DB, head.Kind, head.ID)
				if base > r.After {
					c.note("the records up to %s are no longer in the database: %s", term.Thousands(base), archivedHelp)
				}
				return err
			})
		}}
}
