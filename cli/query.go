package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

func queryCommand() *command {
	var q savepoint.Query
	since, until := timeFlag{}, timeFlag{ahead: true}
	var wide, archived bool
	return &command{name: "query", args: "<file.db>", group: groupInspect, summary: "search the records of all machines", opens: true,
		text: `
Search the records of all machines, and print those that match all of the given
flags, in the order in which they were written. With -json, the output is an
array of records.

-archived also searches the archive, and prints one machine after another. It
reads every machine and every archived record, so it can take long; -kind limits
that. Without a running server, it needs the server's settings.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&q.Kind, "kind", "", "match machines of this `kind`")
			f.StringVar(&q.Name, "event", "", "match events with this `name`")
			f.StringVar(&q.Action, "action", "", "match transitions of a document kind with this `action`")
			f.StringVar(&q.Actor, "actor", "", "match records written by this `actor`")
			f.StringVar(&q.From, "from", "", "match records that start in this `phase`")
			f.StringVar(&q.To, "to", "", "match records that end in this `phase`")
			f.StringVar(&q.Correlation, "correlation", "", "match this correlation `id` (scans the entire file)")
			f.StringVar(&q.Tag, "tag", "", "match this `tag` (scans the entire file)")
			f.Func("origin", "match this `origin`: user, system, timeout, recovery or admin", func(text string) error {
				i := slices.IndexFunc(jsonl.Origins, func(o savepoint.Origin) bool { return o.String() == text })
				if i < 0 {
					return errors.New("must be user, system, timeout, recovery or admin")
				}
				q.Origin = jsonl.Origins[i]
				return nil
			})
			f.Var(&since, "since", "match records since this `time` or age (such as 10m)")
			f.Var(&until, "until", "match records up to this `time` or age (such as 10m)")
			f.BoolVar(&archived, "archived", false, "also search archived records")
			f.BoolVar(&q.Newest, "newest", false, "show the latest records first")
			f.IntVar(&q.Limit, "n", 100, "show at most `n` records, or all if 0")
			f.BoolVar(&wide, "wide", false, "show phases, and do not truncate lines")
		},
		run: func(ctx context.Context, c *call) error {
			q.Since, q.Until = since.Time, until.Time
			if archived && q.Newest {
				return usageErrorf("query: -archived prints one machine after another, so it cannot be combined with -newest")
			}
			return c.read(ctx, func(d *database) error {
				if err := checkKind(ctx, d, q.Kind); err != nil {
					return err
				}
				p, err := printerFor(ctx, d, c, wide)
				if err != nil {
					return err
				}
				search := p.query
				if archived {
					search = p.queryWithArchived
				}
				more, err := search(ctx, d, q)
				p.failed = err != nil
				if ended := p.end(); err == nil {
					err = ended
				}
				if more && (archived || !c.json) {
					c.note("more records may match; use -n 0 to show all")
				}
				if !archived {
					c.noteArchivedQuickly(ctx, d, q.Kind, "searched", "use -archived to include them")
				}
				return err
			})
		}}
}

// queryPage is the number of records requested per page.
const queryPage = 1000

// query prints the records that q matches, and reports whether there may be more than q.Limit. A
// limit of 0 means no limit.
func (p *recordPrinter) query(ctx context.Context, d *database, q savepoint.Query) (more bool, err error) {
	for left := q.Limit; ; {
		q.Limit = queryPage
		if left > 0 {
			q.Limit = min(left, queryPage)
		}
		page, err := d.Query(ctx, q)
		if err != nil {
			return false, err
		}
		for _, err := range page.Damaged {
			p.print(&savepoint.AnyRecord{}, err)
		}
		p.printAll(ctx, d, page.Records...)
		q.Cursor = page.Next
		if left > 0 {
			left -= len(page.Records)
			if left == 0 {
				return page.Next != "", nil
			}
		}
		if page.Next == "" {
			return false, nil
		}
	}
}

// printerFor returns a printer for records of all machines. It shows their kinds if the file has
// several.
func printerFor(ctx context.Context, d *database, c *call, wide bool) (*recordPrinter, error) {
	kinds, err := d.Kinds(ctx)
	p := newRecordPrinter(c, true, wide)
	p.kinds = len(kinds) > 1
	return p, err
}

// checkKind returns an error that lists the file's kinds if none has the given name. An empty name
// means all kinds.
func checkKind(ctx context.Context, d *database, name string) error {
	if name == "" {
		return nil
	}
	kinds, err := d.Kinds(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, k := range kinds {
		if k.Name == name {
			return nil
		}
		names = append(names, k.Name)
	}
	return fmt.Errorf("%w: no kind %q; the file contains %s", savepoint.ErrNotFound, name, term.Quoted(names))
}
