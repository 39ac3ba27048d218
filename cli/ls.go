package cli

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"flag"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

func lsCommand() *command {
	o := lsOptions{}
	since := timeFlag{}
	until := timeFlag{ahead: true}
	return &command{name: "ls", args: "<file.db> [kind]", group: groupInspect, summary: "list machines", opens: true, shards: directly,
		text: `
List the machines in a file, or those of one kind, sorted by name. Each line
shows the machine's phase, and the seq and time of its latest record. If the
file hides IDs (HideIDs), the order is unspecified and -prefix is not supported.

-label lists the machines whose latest state has a label (see Kind.Labels), even
if their records are archived. It requires a running server or your Go types.

-csv prints a table for a spreadsheet, with a row for each machine. Its columns
can be kind, id, seq, pos, phase, version, created, updated, revision, deleted,
and paths in the latest state, which start with "state" and require a kind:

  ls games.db match -phase over -csv -columns 'id,state.Seats[0].Gold'

Archived machines are included. If a state is not stored, as during a game with
Kind.Unrecorded, it requires a running server or your Go types.` + csvHelp,
		remedies: []remedy{typesFromServer},
		flags: func(f *flag.FlagSet) {
			f.IntVar(&o.recent, "recent", 0, "list the `n` most recently written machines, latest first")
			f.StringVar(&o.Prefix, "prefix", "", "list only machines whose ID starts with `prefix`; requires a kind")
			f.StringVar(&o.Phase, "phase", "", "list only machines in this `phase`")
			f.StringVar(&o.label, "label", "", "list only machines with this `label`; requires a kind")
			f.Var(&since, "since", "list only machines written since this `time` or age (such as 10m)")
			f.Var(&until, "until", "list only machines not written after this `time` or age (such as 10m)")
			f.BoolVar(&o.Deleted, "deleted", false, "include deleted machines")
			o.csv.define(f)
		},
		run: func(ctx context.Context, c *call) error {
			o.Since, o.Until = since.Time, until.Time
			if o.Prefix != "" && c.arg(1) == "" {
				return usageErrorf("-prefix requires a kind: %s ls %s <kind>", c.name, c.args[0])
			}
			if o.label != "" && c.arg(1) == "" {
				return usageErrorf("-label requires a kind: %s ls %s <kind>", c.name, c.args[0])
			}
			if err := o.csv.check(c); err != nil {
				return err
			}
			return c.read(ctx, func(d *database) error { return o.list(ctx, c, d) })
		}}
}

type lsOptions struct {
	savepoint.ListOptions
	label  string // unlike ListOptions.Label, it works without the kind's types if a server has them
	recent int    // if positive, list only this many machines, most recently written first
	csv    csvFlags
}

func (o *lsOptions) list(ctx context.Context, c *call, d *database) error {
	if err := checkKind(ctx, d, c.arg(1)); err != nil {
		return err
	}
	if err := o.checkPhase(ctx, c, d, c.arg(1)); err != nil {
		return err
	}
	labeled, err := o.labeled(ctx, d, c.arg(1))
	if err != nil {
		return err
	}
	if o.csv.on {
		return o.printCSV(ctx, c, d, labeled)
	}
	p := headPrinter{c: c, table: c.table("llr"), list: jsonList{c: c}}
	if !c.json {
		p.table.Header("KIND", "MACHINE", "RECORD", "PHASE", "WRITTEN (UTC)")
	}
	corrupt := 0
	err = o.each(ctx, d, c.arg(1), labeled, func(h *savepoint.Head, err error) error {
		if err != nil {
			corrupt++
		}
		p.print(h, err)
		return nil
	})
	p.end()
	if err == nil && corrupt > 0 {
		err = problemsf("%s cannot be read", term.Count(corrupt, "machine"))
	}
	return err
}

// each calls fn for the machines that o selects, and for those whose heads cannot be read.
func (o *lsOptions) each(ctx context.Context, d *database, kind string, labeled map[string]string, fn func(*savepoint.Head, error) error) error {
	latest := recentHeads{most: o.recent}
	err := d.heads(ctx, kind, o.ListOptions, func(h savepoint.Head, err error) error {
		problem, hasLabel := labeled[h.ID]
		if err == nil && problem != "" {
			err = errors.New(problem)
		}
		switch {
		case err != nil:
			return fn(&h, err)
		case o.label != "" && !hasLabel:
		case o.recent > 0:
			latest.add(h)
		default:
			return fn(&h, nil)
		}
		return nil
	})
	for _, h := range latest.sorted() {
		if err := fn(&h, nil); err != nil {
			return err
		}
	}
	return err
}

// labeled returns repair.Result.Labeled for o.label. The labels in the heads would not do, because
// those that an earlier version has stored must be computed again.
func (o *lsOptions) labeled(ctx context.Context, d *database, kind string) (map[string]string, error) {
	if o.label == "" {
		return nil, nil
	}
	if d.live == nil {
		if _, err := d.program.machines(ctx, d.DB, kind); err != nil {
			return nil, err
		}
	}
	r, err := d.repairer().Repair(ctx, repair.Request{Op: repair.Labeled, Kind: kind, Label: o.label})
	return r.Labeled, err
}

// headPrinter prints heads as a table or as a JSON array.
type headPrinter struct {
	c       *call
	table   term.Table
	list    jsonList
	buf     []byte
	printed int
}

func (p *headPrinter) print(h *savepoint.Head, err error) {
	if p.c.json {
		p.buf = display.AppendHead(p.buf[:0], h, err)
		p.list.add(p.buf)
	} else {
		phase, look := h.Phase, term.Style("")
		if h.Deleted {
			phase = "(deleted)"
		}
		if err != nil {
			phase, look = "(corrupt) "+err.Error(), term.Red
		}
		p.table.StyledRow(look, h.Kind, h.ID, strconv.FormatUint(h.Seq, 10), phase, stamp(h.Updated))
	}
	p.printed++
	if p.printed == term.MaxHeldRows {
		p.c.out.Flush() // show the first rows early, since the list may be long; a write error is sticky
	}
}

func (p *headPrinter) end() {
	p.table.Flush()
	if p.c.json {
		p.list.end()
	}
}

// recentHeads keeps the most recently written heads, in a heap with the oldest at the root.
type recentHeads struct {
	most  int
	heads []savepoint.Head
}

// byActivity orders heads by their latest records, oldest first. It compares positions, which
// follow the order of writes, because clocks may jump.
func byActivity(a, b savepoint.Head) int { return cmp.Compare(a.Pos, b.Pos) }

func (r *recentHeads) Len() int           { return len(r.heads) }
func (r *recentHeads) Less(i, j int) bool { return byActivity(r.heads[i], r.heads[j]) < 0 }
func (r *recentHeads) Swap(i, j int)      { r.heads[i], r.heads[j] = r.heads[j], r.heads[i] }
func (r *recentHeads) Push(h any)         { r.heads = append(r.heads, h.(savepoint.Head)) }
func (r *recentHeads) Pop() any {
	last := len(r.heads) - 1
	h := r.heads[last]
	r.heads = r.heads[:last]
	return h
}

func (r *recentHeads) add(h savepoint.Head) {
	if len(r.heads) < r.most {
		heap.Push(r, h)
	} else if byActivity(h, r.heads[0]) > 0 {
		r.heads[0] = h
		heap.Fix(r, 0)
	}
}

// sorted returns the heads, most recently written first.
func (r *recentHeads) sorted() []savepoint.Head {
	slices.SortFunc(r.heads, func(a, b savepoint.Head) int { return byActivity(b, a) })
	return r.heads
}
