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

func recoverVerb() *verb {
	var o recoverFlags
	return &verb{name: "recover", args: "<file.db> [machine]", group: changes, about: "mend a machine, or take it back to a moment", opens: true, asks: true,
		text: `
Rebuild a machine that is damaged, or take it back to a moment. The state is
stored as a new record; the records before it stay, so a later recover can go
forward again. Without a machine all of them are rebuilt, to find those that
cannot be. It needs the program's types; those of package document are known.`,
		flags: func(f *flag.FlagSet) {
			f.Var(&o.to, "to", "the `moment`: "+momentHelp)
			f.BoolVar(&o.beforeError, "before-error", false, "to right before the newest error mark, or before the first record that fails")
			f.BoolVar(&o.partial, "partial", false, "give up damaged records, and those after them, where nothing else is possible")
			f.BoolVar(&o.takeBack, "take-back", false, "let -partial take back intact records too")
			f.BoolVar(&o.dryRun, "dry-run", false, "only print what would be done")
			f.StringVar(&o.reason, "because", "", "the `reason`, which is stored with the record")
			f.StringVar(&o.rules, "rules", "", "name the rules of this `file` that the state breaks: see \"learn\"")
		},
		run: func(ctx context.Context, c *call) error {
			if c.arg(1) == "" {
				return o.all(ctx, c)
			}
			return o.one(ctx, c)
		}}
}

type recoverFlags struct {
	to          moment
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
			return "", wrongf("%s has the rules of kind %q, not of %q", o.rules, kind, m.named())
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
		what := fmt.Sprintf("%s/%s goes from record %d to its state after record %d.", head.Kind, head.ID, rep.Head, rep.Seq)
		if rep.LostFrom > 0 {
			what += fmt.Sprintf("\nThe records %d to %d are given up.", rep.LostFrom, rep.LostTo)
		}
		for _, rule := range rep.Violations {
			what += "\nThat state breaks the rule that " + rule + "."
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
		return wrongf("recover: -rules, -to, -before-error and -take-back need a machine")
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
	if err := c.confirm(ctx, "Machines that cannot be rebuilt go back to their last state before the damage. The records from there on are given up."); err != nil {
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
			fmt.Fprintf(c.out, "%s/%s: good up to record %d: %s\n", printable(r.Kind), printable(r.ID), best.Good, printable(strings.ReplaceAll(best.Err, "savepoint: ", "")))
		}
		fmt.Fprintf(c.out, "%s rebuilt in %v: %s healthy, %s recovered, %s failed\n", count(rep.Machines, "machine"), round(rep.Took),
			thousands(rep.Healthy), thousands(rep.Recovered), thousands(len(rep.Failed)))
	}
	if len(rep.Failed) > 0 {
		return foundf("%s be rebuilt: -partial takes such machines back to their last good record", count(len(rep.Failed), "machine")+" cannot")
	}
	return nil
}
