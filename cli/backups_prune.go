package cli

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

func backupsPruneCommand() *command {
	var b continuous
	keep, days := 3, 7
	return &command{name: "backups prune", args: "<file.db>", group: groupBackup, summary: "delete old full copies", opens: true, asks: true,
		text: `
Delete old full copies, and the changes that only they need. A server with a
continuous backup does this automatically.` + backupStatuses,
		flags: func(f *flag.FlagSet) {
			b.flag(f)
			f.IntVar(&keep, "keep", keep, "keep the latest `n` full copies regardless of age")
			f.IntVar(&days, "days", days, "keep the last `n` days restorable")
		},
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			if keep < 1 || days < 0 {
				return usageErrorf("backups prune: -keep must be at least 1, and -days at least 0")
			}
			if _, err := b.openAndList(ctx, c); err != nil {
				return err
			}
			what := fmt.Sprintf("Full copies older than %s will be deleted, except for the latest %d.\nIt will no longer be possible to restore to a time before the oldest remaining one.", term.Count(days, "day"), keep)
			if err := c.confirm(ctx, what); err != nil {
				return err
			}
			removed, err := backup.Prune(ctx, b.target, keep, time.Duration(days)*24*time.Hour)
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(removed)
				return nil
			}
			fmt.Fprintf(c.out, "%s, %s and %s removed\n", term.Count(removed.Copies, "full copy"), term.Count(removed.Chunks, "chunk"), term.Count(removed.Segments, "segment"))
			if removed.Busy {
				fmt.Fprintln(c.out, "a full copy is in progress or corrupt, so chunks are kept until the next prune")
			}
			return nil
		})}
}
