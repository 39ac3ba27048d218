package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

func vacuumCommand() *command {
	return &command{name: "vacuum", args: "<file.db>", group: groupMaintain, summary: "reclaim free space", opens: true, asks: true,
		text: `
Shrink a file by copying its contents to a new file, verifying the copy, and
replacing the original with it. This needs enough disk space for the copy. After
an error, the original is unchanged. The new file keeps no text of purged
machines. The server must be stopped.

The command asks for confirmation only if the file has corrupt values, because
its free space may contain intact copies of them that "salvage" can find.`,
		run: func(ctx context.Context, c *call) error {
			corrupt := int64(0)
			if err := c.read(ctx, func(d *database) error {
				if d.live != nil {
					return errLive
				}
				rep, err := runCheck(ctx, c, d)
				corrupt = rep.Damaged
				return err
			}); err != nil {
				return err
			}
			if corrupt > 0 {
				what := fmt.Sprintf("The file has %s that cannot be read. \"%s salvage\" may find intact copies in its free space, which a vacuum discards.", term.Count(corrupt, "value"), c.name)
				if err := c.confirm(ctx, what); err != nil {
					return err
				}
			}
			before, err := os.Stat(c.args[0])
			if err != nil {
				return err
			}
			var rep engine.VacuumReport
			if err := c.write(ctx, func(db *savepoint.DB) (err error) {
				defer newFile(beside.Locate(db.Path()).Real, used(db)).Show(c.stderr)()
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
				fmt.Fprintf(c.out, "%s is now %s (was %s)\n", term.Printable(c.args[0]), term.Size(rep.After), term.Size(rep.Before))
			}
			return nil
		}}
}
