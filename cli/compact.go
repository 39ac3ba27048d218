package cli

import (
	"context"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

func compactVerb() *verb {
	var to moment
	var undo bool
	return &verb{name: "compact", args: "<file.db> <machine>", group: changes, about: "move the old records of a machine to the archive", opens: true,
		text: `
Move the records of a machine, or those up to a moment, from the file to the
archive: the directory <file.db>.archive, the one below BACKUP_URL, or the
program's own. The machine and its latest state stay as they are.
With -undo the records come back. It needs the program's types; those of package
document are known.`,
		flags: func(f *flag.FlagSet) {
			f.Var(&to, "to", "only records up to this `moment`: "+momentHelp)
			f.BoolVar(&undo, "undo", false, "put the records back from the archive")
		},
		run: func(ctx context.Context, c *call) error {
			return c.change(ctx, func(_ *database, head savepoint.Head, _ machines) (string, error) {
				if undo {
					return fmt.Sprintf("The records of %s/%s come back from the archive.", head.Kind, head.ID), nil
				}
				return fmt.Sprintf("Records of %s/%s go into the archive.", head.Kind, head.ID), nil
			}, func(head savepoint.Head, m machines) error {
				call := func() (*report.Compact, error) { return m.Compact(ctx, head.ID, to.point()) }
				if undo {
					call = func() (*report.Compact, error) { return m.Unarchive(ctx, head.ID) }
				}
				rep, err := call()
				if err != nil {
					return err
				}
				if c.json {
					c.printJSON(rep)
				} else {
					fmt.Fprintf(c.out, "%s moved, %s; the log of %s/%s begins after record %d\n", count(rep.Records, "record"), size(rep.Bytes),
						printable(rep.Kind), printable(rep.ID), rep.Base)
				}
				return nil
			})
		}}
}
