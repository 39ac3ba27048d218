package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

func backupsLsCommand() *command {
	var b continuous
	return &command{name: "backups ls", args: "<file.db>", group: groupBackup, summary: "list full copies and restorable time ranges", opens: true, flags: b.flag,
		text: `
List the full copies in a database's continuous backup, and the latest point in
time that can be restored from them. The database file does not have to exist.

The mount point of a disk that is not mounted looks like an empty backup. Keep a
backup in a directory below the mount point, so that it is missing instead.` + backupStatuses,
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			generations, err := b.openAndList(ctx, c)
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(append([]backup.Generation{}, generations...))
				return nil
			}
			t := c.table("llr")
			t.Header("GENERATION", "MOMENT (UTC)", "POSITION", "")
			for _, g := range generations {
				for _, m := range g.Copies {
					t.Row(g.Name, stamp(m.Time), term.Thousands(m.Pos), "full copy")
				}
				for _, gap := range g.Gaps {
					if gap.After.Time.IsZero() {
						t.Row(g.Name, "", "", fmt.Sprintf("%s missing at its start", term.Count(gap.Changes, "change")))
						continue
					}
					t.Row(g.Name, stamp(gap.After.Time), term.Thousands(gap.After.Pos), fmt.Sprintf("%s missing after it", term.Count(gap.Changes, "change")))
				}
				if g.Newest != nil {
					t.Row(g.Name, stamp(g.Newest.Time), term.Thousands(g.Newest.Pos), "latest")
				}
			}
			t.Flush()
			return nil
		})}
}
