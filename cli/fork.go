package cli

import (
	"context"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/jsonform"
	"github.com/liap-tui/savepoint/internal/record"
)

func forkVerb() *verb {
	var at moment
	return &verb{name: "fork", args: "<file.db> <machine> <new-id>", group: changes, about: "begin a new machine with the state of another one", opens: true,
		text: `
Begin a new machine with the state that another one has, or had at a moment. The
other one stays as it is. It needs the program's types; those of package
document are known.`,
		flags: func(f *flag.FlagSet) { f.Var(&at, "at", "the `moment`: "+momentHelp) },
		run: func(ctx context.Context, c *call) error {
			return c.change(ctx, func(d *database, head savepoint.Head, _ machines) (string, error) {
				if there, _, err := headOf(ctx, d.DB, head.Kind, c.args[2]); err == nil && there.Seq > 0 && !there.Deleted {
					return "", fmt.Errorf("there is a machine %s/%s already: name another id", head.Kind, c.args[2])
				}
				from, err := d.stateAt(ctx, head, &at)
				if err != nil {
					return "", err
				}
				return fmt.Sprintf("%s/%s begins with the state of %s after record %d.", head.Kind, c.args[2], head.ID, from.Seq), nil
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
