package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

func purgeCommand() *command {
	return &command{name: "purge", args: "<file.db> <machine>", group: groupModify, summary: "permanently delete a machine and its history", opens: true, asks: true,
		text: `
Permanently delete a machine and its entire history from the file, the mirrors
and the archive. It can then be restored only from a backup, and a machine of an
erasable kind becomes unreadable in backups too. To keep a copy, run "export"
first. The deleted bytes remain in the file's free space until you run "vacuum".` + repairHelp,
		run: func(ctx context.Context, c *call) error {
			q := repair.Request{Op: repair.Purge}
			return c.repair(ctx, &q, func(_ *database, head savepoint.Head) (string, error) {
				return fmt.Sprintf("%s/%s and its %s will be permanently deleted.", q.Kind, q.ID, term.Count(head.Seq, "record")), nil
			}, func(_ repair.Result, err error) error {
				if err != nil {
					return err
				}
				if c.json {
					c.printJSON(map[string]any{"kind": q.Kind, "id": q.ID, "purged": true})
				} else {
					fmt.Fprintf(c.out, "%s/%s was purged\n", term.Printable(q.Kind), term.Printable(q.ID))
				}
				return nil
			})
		}}
}
