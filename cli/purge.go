package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
)

func purgeCommand() *command {
	return &command{name: "purge", args: "<file.db> <machine>", group: groupModify, summary: "permanently delete a machine and its history", opens: true, asks: true,
		text: `
Permanently delete a machine and its entire history from the file, the mirrors
and the archive. It can then be restored only from a backup, and a machine of an
erasable kind becomes unreadable in backups too. To keep a copy, run "export"
first. The deleted bytes remain in the file's free space until you run "vacuum".

Requires your kind's Go types; those of package document are built in.`,
		run: func(ctx context.Context, c *call) error {
			return c.change(ctx, func(_ *database, head savepoint.Head, _ machines) (string, error) {
				return fmt.Sprintf("%s/%s and its %s will be permanently deleted.", head.Kind, head.ID, count(head.Seq, "record")), nil
			}, func(head savepoint.Head, m machines) error {
				if err := m.Purge(ctx, head.ID); err != nil {
					return err
				}
				if c.json {
					c.printJSON(map[string]any{"kind": head.Kind, "id": head.ID, "purged": true})
				} else {
					fmt.Fprintf(c.out, "%s/%s was purged\n", printable(head.Kind), printable(head.ID))
				}
				return nil
			})
		}}
}
