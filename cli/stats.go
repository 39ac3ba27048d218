package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/analysis"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/report"
)

func statsCommand() *command {
	var o analysis.Options
	since, until := timeFlag{}, timeFlag{ahead: true}
	return &command{name: "stats", args: "<file.db> [machine]", group: groupInspect, summary: "count events, phases and actors", opens: true, shards: directly,
		text: `
Count the events, phase transitions and actors in the records of one machine or
of all machines, and show the time between consecutive records.`,
		flags: func(f *flag.FlagSet) {
			f.Var(&since, "since", "count only records since this `time` or age (such as 10m)")
			f.Var(&until, "until", "count only records up to this `time` or age (such as 10m)")
			f.IntVar(&o.Top, "n", 10, "show the top `n` events, phases and actors")
		},
		run: func(ctx context.Context, c *call) error {
			o.Since, o.Until = since.Time, until.Time
			return c.read(ctx, func(d *database) error {
				read := term.Progress{Noun: "record"}
				if last, err := lastPosition(ctx, d); err == nil && c.arg(1) == "" {
					read.Total.Store(int64(last))
				}
				stop := read.Show(c.stderr)
				reports, err := analyze(ctx, d, c.arg(1), o, &read)
				stop()
				if err != nil {
					return err
				}
				if c.arg(1) == "" {
					defer c.noteArchived(ctx, d, "", "counted", undoHelp)
				} else {
					defer c.noteArchivedOf(ctx, d, savepoint.Head{Kind: reports[0].Kind, ID: reports[0].ID}, 0, "counted")
				}
				if c.json {
					c.printJSON(reports)
					return nil
				}
				for i, r := range reports {
					if i > 0 {
						fmt.Fprintln(c.out)
					}
					printAnalysis(c, r)
				}
				return nil
			})
		}}
}

// analyze returns the statistics of one machine, or of each kind if machine is empty.
func analyze(ctx context.Context, d *database, machine string, o analysis.Options, read *term.Progress) (reports []*analysis.Report, err error) {
	if machine != "" {
		head, err := d.find(ctx, machine)
		if err != nil {
			return nil, err
		}
		read.Total.Store(int64(head.Seq))
		r, err := analysis.Records(head.Kind, recordsOf(ctx, d, head, read), o)
		if err != nil {
			return nil, err
		}
		r.ID = head.ID
		return []*analysis.Report{r}, nil
	}
	kinds, err := d.Kinds(ctx)
	for _, k := range kinds {
		r, err := analysis.Records(k.Name, func(yield func(savepoint.AnyRecord, error) bool) {
			err := d.heads(ctx, k.Name, savepoint.ListOptions{Deleted: true}, func(h savepoint.Head, err error) error {
				if err != nil {
					err = &savepoint.GapError{From: 1, To: 1, Why: err}
					if !yield(savepoint.AnyRecord{Meta: savepoint.Meta{Kind: h.Kind, ID: h.ID, Seq: 1}}, err) {
						return engine.Stop
					}
					return nil
				}
				for r, err := range recordsOf(ctx, d, h, read) {
					if errors.Is(err, savepoint.ErrNotFound) { // The server has purged it since it was listed.
						break
					}
					if !yield(r, err) {
						return engine.Stop
					}
				}
				return nil
			})
			if err != nil && !errors.Is(err, engine.Stop) {
				yield(savepoint.AnyRecord{}, err)
			}
		}, o)
		if err != nil {
			return nil, err
		}
		reports = append(reports, r)
	}
	return reports, err
}

// recordsOf returns the records of a machine.
func recordsOf(ctx context.Context, d *database, h savepoint.Head, read *term.Progress) iter.Seq2[savepoint.AnyRecord, error] {
	return func(yield func(savepoint.AnyRecord, error) bool) {
		for r, err := range d.records(ctx, h, savepoint.EventRange{}) {
			if doc, ok := r.Event.(map[string]any); ok && r.Name == "transition" {
				action, _ := doc["Action"].(string) // a transition of package document is counted by its action
				r.Event = document.Transition{Action: action}
			}
			read.Done.Add(1)
			if !yield(r, err) {
				return
			}
		}
	}
}

func printAnalysis(c *call, r *analysis.Report) {
	name := r.Kind
	if r.ID != "" {
		name += "/" + r.ID
	}
	fmt.Fprintf(c.out, "%s: %s of %s", term.Printable(name), term.Count(r.Records, "record"), term.Count(r.Machines, "machine"))
	if r.Lost > 0 {
		fmt.Fprintf(c.out, ", %s lost", term.Thousands(r.Lost))
	}
	fmt.Fprintln(c.out)
	if r.Records == 0 {
		return
	}
	fmt.Fprintf(c.out, "from %s to %s UTC", stamp(r.First), stamp(r.Last))
	if r.Last.Sub(r.First) > 24*time.Hour { // a daily rate needs more than a day of records
		fmt.Fprintf(c.out, ", %s per day", term.Thousands(int64(math.Round(r.PerDay))))
	}
	fmt.Fprintln(c.out)
	timed := func(n int, l *report.Latency) []string {
		if l.Count == 0 {
			return []string{term.Thousands(n), "-", "-"}
		}
		return []string{term.Thousands(n), term.Round(l.P50).String(), term.Round(l.P99).String()}
	}
	t := c.table("lrrr")
	t.Header("EVENT", "COUNT", "P50", "P99")
	for _, e := range r.Events {
		t.Row(append([]string{e.Name}, timed(e.Count, &e.Took)...)...)
	}
	if len(r.Paths) > 0 {
		t.Header("PHASES", "COUNT", "P50", "P99")
	}
	for _, p := range r.Paths {
		t.Row(append([]string{p.From + " > " + p.To}, timed(p.Count, &p.Took)...)...)
	}
	t.Header("ACTOR", "COUNT")
	for _, a := range r.Actors {
		t.Row(a.Name, term.Thousands(a.Count))
	}
	t.Flush()
}
