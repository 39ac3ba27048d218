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
machines. If a server has the file open, it makes the copy while play continues.

The command asks for confirmation only if the file has corrupt values, because
its free space may contain intact copies of them that "salvage" can find.`,
		remedies: []remedy{{savepoint.ErrClosed, vacuumAgain}, {engine.ErrUnavailable, vacuumAgain}},
		run: func(ctx context.Context, c *call) error {
			corrupt := int64(0)
			if err := c.read(ctx, func(d *database) error {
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
			rep, err := vacuum(ctx, c)
			if err != nil {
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

const vacuumAgain = "the server has stopped or handed over, and no data is lost: run the command again"

// vacuum has the running server vacuum the file, or else does that itself.
func vacuum(ctx context.Context, c *call) (rep engine.VacuumReport, err error) {
	progress := func(db *savepoint.DB) (stop func()) {
		return newFile(beside.Locate(db.Path()).Real, used(db)).Show(c.stderr)
	}
	live := false
	err = c.read(ctx, func(d *database) (err error) {
		if live = d.live != nil; live {
			defer progress(d.DB)()
			rep, err = d.live.Vacuum(ctx, 0)
		}
		return err
	})
	if live || err != nil {
		return rep, err
	}
	err = c.write(ctx, func(db *savepoint.DB) (err error) {
		defer progress(db)()
		rep, err = db.Vacuum(ctx)
		return err
	})
	return rep, err
}
