package cli

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

func forkCommand() *command {
	var at pointFlag
	q := repair.Request{Op: repair.Fork}
	return &command{name: "fork", args: "<file.db> <machine> <new-id>", group: groupModify, summary: "create a machine from the state of another", opens: true, shards: throughOwner,
		text: `
Create a new machine from the current state of another machine, or from its
state at an earlier point in time. The original is not changed.` + repairHelp,
		flags: func(f *flag.FlagSet) {
			signatureFlags(f, &q)
			f.Var(&at, "at", "fork at this `point` in time: "+pointHelp)
		},
		run: func(ctx context.Context, c *call) error {
			q.NewID, q.Point = c.args[2], at.forRepair()
			return c.repair(ctx, &q, func(d *database, head savepoint.Head) (string, error) {
				if there, _, err := headOf(ctx, d.DB, head.Kind, c.args[2]); err == nil && there.Seq > 0 && !there.Deleted {
					return "", fmt.Errorf("machine %s/%s already exists: choose another ID", head.Kind, c.args[2])
				}
				from, err := d.stateAt(ctx, head, &at)
				if err != nil {
					return "", err
				}
				return fmt.Sprintf("%s/%s will be created from the state of %s after record %d.", head.Kind, c.args[2], head.ID, from.Seq), nil
			}, func(r repair.Result, err error) error {
				var made savepoint.Head
				if err == nil {
					err = json.Unmarshal(r.Head, &made)
				}
				if err != nil {
					return err
				}
				if c.json {
					c.out.Write(append(display.AppendHead(nil, &made, nil), '\n'))
				} else {
					phase := ""
					if made.Phase != "" {
						phase = ", " + term.Printable(made.Phase)
					}
					fmt.Fprintf(c.out, "%s/%s is at record %d%s\n", term.Printable(made.Kind), term.Printable(made.ID), made.Seq, phase)
				}
				return nil
			})
		}}
}
