package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
)

func vacuumVerb() *verb {
	return &verb{name: "vacuum", args: "<file.db>", group: mends, about: "make a file as short as what it holds", opens: true, asks: true,
		text: `
Copy what a file holds into a new one, check that, and put it in the place of
the old one. It needs that much space on the disk. After an error the old file
is there as before. Nothing of removed machines is left in the new file.

It asks only if the file has damaged values: free space of the old file may have
good copies of them, which "salvage" finds.`,
		run: func(ctx context.Context, c *call) error {
			damaged := int64(0)
			if err := c.read(ctx, func(d *database) error {
				if d.live != nil {
					return errLive
				}
				rep, err := runCheck(ctx, c, d)
				damaged = rep.Damaged
				return err
			}); err != nil {
				return err
			}
			if damaged > 0 {
				what := fmt.Sprintf("The file has %s that cannot be read. \"%s salvage\" may find good copies in its free space, which is gone after this.", count(damaged, "value"), c.name)
				if err := c.confirm(ctx, what); err != nil {
					return err
				}
			}
			before, err := os.Stat(c.args[0])
			if err != nil {
				return err
			}
			var rep engine.VacuumReport
			if err := c.write(func(db *savepoint.DB) (err error) {
				defer newFile(db.Path(), used(db)).show(c)()
				rep, err = db.Vacuum(ctx)
				return err
			}); err != nil {
				return err
			}
			if after, err := os.Stat(c.args[0]); err == nil {
				rep.Before, rep.After = before.Size(), after.Size() // the file is larger while it is open
			}
			if c.json {
				c.printJSON(rep)
			} else {
				fmt.Fprintf(c.out, "%s is %s now; it was %s\n", printable(c.args[0]), size(rep.After), size(rep.Before))
			}
			return nil
		}}
}
