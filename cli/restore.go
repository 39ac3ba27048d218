package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// askTimeline returns the error for a point in time that exists in several timelines of the backup.
// It lists one timeline per line.
func askTimeline(several *backup.HistoriesError) error {
	text := "the backup has several timelines of the database, because copies of it were written to; choose one with -generation"
	for _, h := range several.Histories {
		text += fmt.Sprintf("\n-generation %s: up to position %s, %s; since position %s, it has %s that the others do not have", h.Newest.Generation,
			term.Thousands(h.Newest.Pos), exactly(h.Newest.Time), term.Thousands(h.Common.Pos), term.Count(h.Records, "record"))
		if h.Records > 0 && !h.Common.Time.IsZero() {
			text += ", stored after " + exactly(h.Common.Time)
		}
	}
	return usageErrorf("%s", text)
}

func restoreCommand() *command {
	b := continuous{only: true} // the argument names a new file, not the original
	var to pointFlag
	var nearest bool
	var generation string
	return &command{name: "restore", args: "<new.db>", group: groupBackup, summary: "restore the continuous backup to a new file", opens: true,
		text: `
Restore a database from its continuous backup, as of the latest or an earlier
point in time. The file must not exist; move a corrupt one aside first. To
restore a copy made by "backup", copy it to the path of the database. Without
BACKUP_URL, a start script should run this command if the file is missing, and
start the server only after exit status 0 or 4.

A time selects what the server had stored by then. In contrast, "query", "log"
and "show" use a record's own timestamp, which is slightly earlier, and can be
any time for an imported record. A time after the end of the backup restores the
latest state, with a warning: after a crash, the backup may lack the last writes
before that time.

A position selects the state right after that record, without any later purge,
redaction or compaction. A position inside a transaction is an error.

A warning lists the machines whose key or archived records are missing. That
includes machines that were purged after the restored point in time. This check
stops after 30 seconds, and the file is kept whatever it finds.` + backupStatuses,
		flags: func(f *flag.FlagSet) {
			b.flag(f)
			f.Var(&to, "to", "restore to this `point` in time (a number is a position): "+pointHelp)
			f.Func("generation", "restore the timeline with this `name` (see \"backups ls\"); needed if a copy of the database was also written to", func(name string) error {
				generation = name
				if name == "" {
					return errors.New("empty value: specify a generation, or omit the flag")
				}
				return nil
			})
			f.BoolVar(&nearest, "nearest", false, "if the point in time cannot be restored, use the nearest earlier one")
		},
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			if !to.isLatest() && to.at.IsZero() && to.number == 0 {
				return usageErrorf("restore: -to 0 is not a valid position: the first position is 1")
			}
			file := beside.Locate(c.args[0])
			if _, err := os.Lstat(file.Real); err == nil {
				if err := file.CheckReplaceable(); err != nil {
					return fmt.Errorf("%w; %w", errFileExists, err)
				}
				return fmt.Errorf("%s: %w", file.Real, errFileExists)
			}
			if err := b.open(c); err != nil {
				return err
			}
			stop := b.read.progress().Show(c.stderr)
			defer stop()
			restored, err := b.restore(ctx, file.Real, backup.Moment{Generation: generation, Pos: to.number, Time: to.at})
			if errors.Is(err, backup.ErrEmpty) {
				return b.errEmpty()
			}
			if several, ok := errors.AsType[*backup.HistoriesError](err); ok {
				return askTimeline(several)
			}
			if e, ok := errors.AsType[*backup.MomentError](err); ok && nearest && e.Nearest != nil {
				c.note("%v", err)
				restored, err = b.restore(ctx, file.Real, *e.Nearest)
			}
			if err != nil {
				return err
			}
			if to.at.After(restored.Newest.Time) {
				c.note("the requested time is after the end of the backup: writes after %s, if there were any, are not included",
					exactly(restored.Moment.Time))
			}
			stop()
			x := b.checkRestored(ctx, c, file.Given)
			defer x.print(c)
			if c.json {
				c.printJSON(struct {
					backup.Restored
					External external
				}{restored, x})
				return nil
			}
			fmt.Fprintf(c.out, "%s contains %s, as of position %s, %s: %s in %v\n", term.Printable(restored.Path), term.Count(restored.Machines, "machine"),
				term.Thousands(restored.Moment.Pos), exactly(restored.Moment.Time), term.Size(restored.Bytes), term.Round(restored.Took))
			for _, s := range restored.Skipped {
				fmt.Fprintf(c.out, "skipped a later full copy that is corrupt: %s\n", term.Printable(s))
			}
			return nil
		})}
}

// restoredCheckTime is the time limit for checkRestored. It is short because a server may be
// waiting to start on the restored file.
const restoredCheckTime = 30 * time.Second

// checkRestored checks that the keys and archived records that a restored file refers to exist. The
// restore has succeeded even if some are missing.
func (cont *continuous) checkRestored(ctx context.Context, c *call, path string) (x external) {
	ctx, cancel := context.WithTimeout(ctx, restoredCheckTime)
	defer cancel()
	k, err := cont.externalCheck(path)
	if err == nil {
		err = readEngine(path, cont.settings, func(eng engine.Engine) error {
			found, err := k.all(ctx, c, eng)
			x.add(found)
			return err
		})
	}
	if k != nil && ctx.Err() != nil && err != nil {
		err = fmt.Errorf("the check of the restored file stopped after %s", term.Count(k.done.Done.Load(), "machine"))
	}
	if err != nil {
		x.skip(fmt.Errorf("%w: run \"%s check\"", err, c.name))
	}
	return x
}
