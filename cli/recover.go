package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/report"
)

func recoverCommand() *command {
	var o recoverFlags
	return &command{name: "recover", args: "<file.db> [machine]", group: groupModify, summary: "repair a machine, or roll it back to a point in time", opens: true, asks: true,
		text: `
Rebuild a corrupt machine, or roll a machine back to an earlier point in time.
The resulting state is stored as a new record. Earlier records are kept, so a
later recovery can roll forward again. If no machine is given, rebuild all
machines and report those that fail.

Requires your kind's Go types; those of package document are built in.`,
		flags: func(f *flag.FlagSet) {
			f.Var(&o.to, "to", "roll back to this `point` in time: "+pointHelp)
			f.BoolVar(&o.beforeError, "before-error", false, "roll back to just before the latest error mark, or before the first record that fails")
			f.BoolVar(&o.partial, "partial", false, "as a last resort, discard corrupt records and those after them")
			f.BoolVar(&o.takeBack, "take-back", false, "allow -partial to roll back intact records too")
			f.BoolVar(&o.dryRun, "dry-run", false, "show what would change, without writing anything")
			f.StringVar(&o.reason, "because", "", "store this `reason` with the record")
			f.StringVar(&o.rules, "rules", "", "report which rules in `file` the recovered state violates (see \"learn\")")
		},
		run: func(ctx context.Context, c *call) error {
			if c.arg(1) == "" {
				return o.all(ctx, c)
			}
			return o.one(ctx, c)
		}}
}

type recoverFlags struct {
	to          pointFlag
	beforeError bool
	partial     bool
	takeBack    bool
	dryRun      bool
	reason      string
	rules       string
}

func (o *recoverFlags) options() savepoint.RecoverOptions {
	r := savepoint.RecoverOptions{To: o.to.point(), Partial: o.partial, TakeBack: o.takeBack, Reason: o.reason, Actor: record.ActorAdmin}
	if o.beforeError {
		r.To = savepoint.BeforeError()
	}
	return r
}

func (o *recoverFlags) one(ctx context.Context, c *call) error {
	kind, err := nameViolations(c, o.rules)
	if err != nil {
		return err
	}
	return c.change(ctx, func(_ *database, head savepoint.Head, m machines) (string, error) {
		if kind != "" && kind != m.named() {
			return "", usageErrorf("%s contains rules for kind %q, not %q", o.rules, kind, m.named())
		}
		want := o.options()
		want.DryRun = true
		rep, err := m.Recover(ctx, head.ID, want)
		if err != nil {
			return "", err
		}
		if rep.Status == report.Healthy || o.dryRun && c.json {
			return "", printRecover(c, rep)
		}
		what := fmt.Sprintf("%s/%s, now at record %d, will be recovered to its state after record %d.", head.Kind, head.ID, rep.Head, rep.Seq)
		if rep.LostFrom > 0 {
			what += fmt.Sprintf("\nRecords %d to %d will be discarded.", rep.LostFrom, rep.LostTo)
		}
		for _, rule := range rep.Violations {
			what += "\nThat state violates the rule that " + rule + "."
		}
		if o.dryRun {
			fmt.Fprintf(c.out, "%s\nNothing was changed.\n", printableLines(what))
			return "", nil
		}
		return what, nil
	}, func(head savepoint.Head, m machines) error {
		want := o.options()
		want.IfSeq = head.Seq // the head that the user was shown
		rep, err := m.Recover(ctx, head.ID, want)
		if err != nil {
			return err
		}
		return printRecover(c, rep)
	})
}

func printRecover(c *call, rep *report.Recover) error {
	if c.json {
		c.printJSON(rep)
	} else {
		fmt.Fprintln(c.out, printable(rep.String()))
	}
	return nil
}

// all rebuilds all machines. With -partial, it repairs the corrupt ones.
func (o *recoverFlags) all(ctx context.Context, c *call) error {
	if o.to.text != "" || o.beforeError || o.takeBack || o.rules != "" {
		return usageErrorf("recover: -rules, -to, -before-error and -take-back require a machine")
	}
	run := func(db *savepoint.DB) error {
		kinds, err := db.Kinds(ctx)
		if err != nil {
			return err
		}
		var without []string
		for _, k := range kinds {
			if _, err := c.machines(ctx, db, k.Name); errors.Is(err, errNoTypes) {
				without = append(without, k.Name)
			} else if err != nil {
				return err
			}
		}
		if len(without) == len(kinds) && len(kinds) > 0 {
			return fmt.Errorf("%w %s", errNoTypes, quoted(without))
		}
		rebuilt := progress{noun: "machine"}
		stop := rebuilt.show(c)
		rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Partial: o.partial, DryRun: o.dryRun || !o.partial, Progress: rebuilt.machines})
		stop()
		if err != nil {
			return err
		}
		if err := printRecoverAll(c, rep); err != nil || len(without) == 0 {
			return err
		}
		return fmt.Errorf("%w %s", errNoTypes, quoted(without))
	}
	if !o.partial || o.dryRun {
		return c.read(ctx, func(d *database) error { return run(d.DB) })
	}
	if err := c.writable(ctx); err != nil {
		return err
	}
	if err := c.confirm(ctx, "Machines that cannot be rebuilt will be rolled back to their last state before the corruption. All later records will be discarded."); err != nil {
		return err
	}
	return c.write(run)
}

func printRecoverAll(c *call, rep *report.RecoverAll) error {
	if c.json {
		c.printJSON(rep)
	} else {
		slices.SortFunc(rep.Failed, func(a, b *report.Recover) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
		for _, r := range rep.Failed {
			best := report.Attempt{Err: "it cannot be read"}
			for _, a := range r.Tried {
				if a.Good >= best.Good {
					best = a
				}
			}
			fmt.Fprintf(c.out, "%s/%s: intact up to record %d: %s\n", printable(r.Kind), printable(r.ID), best.Good, printable(strings.ReplaceAll(best.Err, "savepoint: ", "")))
		}
		fmt.Fprintf(c.out, "%s rebuilt in %v: %s healthy, %s recovered, %s failed\n", count(rep.Machines, "machine"), round(rep.Took),
			thousands(rep.Healthy), thousands(rep.Recovered), thousands(len(rep.Failed)))
	}
	if len(rep.Failed) > 0 {
		return problemsf("%s cannot be rebuilt: use -partial to roll back to the last intact record", count(len(rep.Failed), "machine"))
	}
	return nil
}
