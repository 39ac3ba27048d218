package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/report"
)

func compactCommand() *command {
	var to pointFlag
	var undo bool
	return &command{name: "compact", args: "<file.db> <machine>", group: groupModify, summary: "move a machine's old records to the archive", opens: true, shards: directly, ownerIf: &undo,
		text: `
Move a machine's records, or only those up to a point in time, from the file to
the archive. The archive is the directory <file.db>.archive, a location under
BACKUP_URL, or the one that the application configures. The machine and its
latest state do not change. The server must be stopped, except for -undo.

-undo moves the records back. A running server does that itself, through its
admin socket, and does not archive them again for a day or until it restarts.

Without a server, a kind with its own events requires your Go types; games of
the packages keep and document do not.`,
		flags: func(f *flag.FlagSet) {
			f.Var(&to, "to", "archive only records up to this `point` in time: "+pointHelp)
			f.BoolVar(&undo, "undo", false, "move the records back from the archive")
		},
		run: func(ctx context.Context, c *call) error {
			if undo {
				return unarchive(ctx, c)
			}
			if o, err := c.settings(); err == nil && c.onShard() && o.Archive == nil {
				return errors.New("nothing was changed: a shard has no default archive, so the records would be lost: " + passArchive)
			}
			return c.change(ctx, func(_ *database, head savepoint.Head, _ machines) (string, error) {
				return fmt.Sprintf("Records of %s/%s will be moved to the archive.", head.Kind, head.ID), nil
			}, func(head savepoint.Head, m machines) error {
				rep, err := m.Compact(ctx, head.ID, to.point())
				if err == nil {
					printMoved(c, rep)
				}
				return err
			})
		}}
}

// unarchive moves a machine's records back from the archive.
func unarchive(ctx context.Context, c *call) error {
	q := repair.Request{Op: repair.Unarchive}
	return c.repair(ctx, &q, func(_ *database, head savepoint.Head) (string, error) {
		return fmt.Sprintf("The records of %s/%s will be moved back from the archive.", head.Kind, head.ID), nil
	}, func(r repair.Result, err error) error {
		if err == nil {
			printMoved(c, r.Unarchived)
		}
		return err
	})
}

func printMoved(c *call, rep *report.Compact) {
	if c.json {
		c.printJSON(rep)
		return
	}
	fmt.Fprintf(c.out, "%s moved, %s; the log of %s/%s begins after record %d\n", term.Count(rep.Records, "record"), term.Size(rep.Bytes),
		term.Printable(rep.Kind), term.Printable(rep.ID), rep.Base)
	if rep.StoppedShort != "" {
		fmt.Fprintln(c.out, term.Printable(rep.StoppedShort))
	}
}
