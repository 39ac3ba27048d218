package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

func adoptCommand() *command {
	return &command{name: "adopt", args: "<copy.db>", group: groupBackup, summary: "turn a copy made by cp, rsync or tar into a database", opens: true, asks: true,
		text: `
Turn a copy that was made while the original was being written into a usable
database. It continues from the latest point in time that the copy contains
completely. An inconsistent copy is rejected and left unchanged. To examine a
copy without changing it, use "check".

Never adopt the original: writes that its disk has lost look the same as writes
that a copy has missed, and would go unnoticed.`,
		run: func(ctx context.Context, c *call) error {
			if err := c.confirm(ctx, c.args[0]+" will become an independent database. Make sure that it is a copy, not the original."); err != nil {
				return err
			}
			o, err := c.settings()
			if err != nil {
				return err
			}
			o.AdoptCopy, o.MustExist = true, true
			return c.writeWith(ctx, o, func(db *savepoint.DB) error {
				rep := db.OpenReport().Copy
				if c.json {
					c.printJSON(rep)
				} else {
					at := "" // the time of an encrypted record may not be known
					if !rep.Time.IsZero() {
						at = ", " + exactly(rep.Time)
					}
					fmt.Fprintf(c.out, "%s contains %s, up to position %s%s\n", term.Printable(db.Path()), term.Count(rep.Machines, "machine"), term.Thousands(rep.Pos), at)
				}
				if !rep.Complete {
					return problemsf("the copy may lack writes from the last seconds before it was made")
				}
				return nil
			})
		}}
}
