package cli

import (
	"context"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/jsonform"
	"github.com/liap-tui/savepoint/internal/record"
)

func forkCommand() *command {
	var at pointFlag
	return &command{name: "fork", args: "<file.db> <machine> <new-id>", group: groupModify, summary: "create a machine from the state of another", opens: true,
		text: `
Create a new machine from the current state of another machine, or from its
state at an earlier point in time. The original is not changed.

Requires your kind's Go types; those of package document are built in.`,
		flags: func(f *flag.FlagSet) { f.Var(&at, "at", "fork at this `point` in time: "+pointHelp) },
		run: func(ctx context.Context, c *call) error {
			return c.change(ctx, func(d *database, head savepoint.Head, _ machines) (string, error) {
				if there, _, err := headOf(ctx, d.DB, head.Kind, c.args[2]); err == nil && there.Seq > 0 && !there.Deleted {
					return "", fmt.Errorf("machine %s/%s already exists: choose another ID", head.Kind, c.args[2])
				}
				from, err := d.stateAt(ctx, head, &at)
				if err != nil {
					return "", err
				}
				return fmt.Sprintf("%s/%s will be created from the state of %s after record %d.", head.Kind, c.args[2], head.ID, from.Seq), nil
			}, func(head savepoint.Head, m machines) error {
				made, err := m.Fork(ctx, head.ID, at.point(), c.args[2], savepoint.By(record.ActorAdmin))
				if err != nil {
					return err
				}
				if c.json {
					c.out.Write(append(jsonform.Head(nil, &made, nil), '\n'))
				} else {
					phase := ""
					if made.Phase != "" {
						phase = ", " + printable(made.Phase)
					}
					fmt.Fprintf(c.out, "%s/%s is at record %d%s\n", printable(made.Kind), printable(made.ID), made.Seq, phase)
				}
				return nil
			})
		}}
}
