package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
)

func backupsLsVerb() *verb {
	var b continuous
	return &verb{name: "backups ls", args: "<file.db>", group: copies, about: "which moments the continuous backup has", opens: true, flags: b.flag,
		text: `
List the full copies of the continuous backup of a database, and up to when each
moment after them can be restored. The database file does not have to exist.` + backupStatuses,
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			generations, err := b.openAndList(ctx, c)
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(append([]backup.Generation{}, generations...))
				return nil
			}
			t := columns{c: c, right: "llr"}
			t.head("GENERATION", "MOMENT (UTC)", "POSITION", "")
			for _, g := range generations {
				for _, m := range g.Copies {
					t.row(g.Name, stamp(m.Time), thousands(m.Pos), "full copy")
				}
				for _, gap := range g.Gaps {
					t.row(g.Name, stamp(gap.After.Time), thousands(gap.After.Pos), fmt.Sprintf("%s missing after it", count(gap.Changes, "change")))
				}
				if g.Newest != nil {
					t.row(g.Name, stamp(g.Newest.Time), thousands(g.Newest.Pos), "newest")
				}
			}
			t.flush()
			return nil
		})}
}

// openAndList calls open and then list. If the application supplies its own Target, an empty backup
// is not an error, because scripts rely on that.
func (b *continuous) openAndList(ctx context.Context, c *call) ([]backup.Generation, error) {
	if err := b.open(c); err != nil {
		return nil, err
	}
	if b.from == "" {
		return backup.List(ctx, b.target)
	}
	return b.list(ctx)
}

const backupCatchesUp = "it is complete again after the next start of the server"

// ofAnother reports whether the backup was written only by databases other than the one with this
// ID.
func ofAnother(generations []backup.Generation, id string) bool {
	return slices.ContainsFunc(generations, func(g backup.Generation) bool { return g.Database != "" }) &&
		!slices.ContainsFunc(generations, func(g backup.Generation) bool { return g.Database == id })
}

func backupsPruneVerb() *verb {
	var b continuous
	keep, days := 3, 7
	return &verb{name: "backups prune", args: "<file.db>", group: copies, about: "remove old full copies of the continuous backup", opens: true, asks: true,
		text: `
Remove full copies that are old, and the changes that only they need. A server
with a continuous backup does this by itself.` + backupStatuses,
		flags: func(f *flag.FlagSet) {
			b.flag(f)
			f.IntVar(&keep, "keep", keep, "keep this `many` of the latest full copies regardless of age")
			f.IntVar(&days, "days", days, "keep each moment of this many `days`")
		},
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			if keep < 1 || days < 0 {
				return wrongf("backups prune: use a -keep of 1 or more, and a -days of 0 or more")
			}
			if _, err := b.openAndList(ctx, c); err != nil {
				return err
			}
			what := fmt.Sprintf("Full copies that are older than %s are removed, but for the newest %d.\nMoments before the oldest one that is left cannot be restored any more.", count(days, "day"), keep)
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
			fmt.Fprintf(c.out, "%s, %s and %s removed\n", count(removed.Copies, "full backup"), count(removed.Chunks, "chunk"), count(removed.Segments, "segment"))
			if removed.Busy {
				fmt.Fprintln(c.out, "a full copy is being made, or one is damaged: chunks stay until the next prune")
			}
			return nil
		})}
}

// askHistory returns the error for a point in time that exists in several histories of the backup.
// It lists one history per line.
func askHistory(several *backup.HistoriesError) error {
	text := "the backup has several histories of the database, because copies of it were written to: name the one that is wanted with -generation"
	for _, h := range several.Histories {
		text += fmt.Sprintf("\n-generation %s: up to position %s, %s; since position %s, it has %s that the others do not have", h.Newest.Generation,
			thousands(h.Newest.Pos), exactly(h.Newest.Time), thousands(h.Common.Pos), count(h.Records, "record"))
		if h.Records > 0 && !h.Common.Time.IsZero() {
			text += ", stored after " + exactly(h.Common.Time)
		}
	}
	return wrongf("%s", text)
}

func restoreVerb() *verb {
	b := continuous{only: true} // the argument names a new file, not the original
	var to moment
	var nearest bool
	var generation string
	return &verb{name: "restore", args: "<new.db>", group: copies, about: "write any moment of the continuous backup to a new file", opens: true,
		text: `
Restore a database from its continuous backup: the latest moment, or an earlier
one. There must be no file of that name; move a corrupt one aside first. To
restore a copy that "backup" has made, copy it to the path of the database.

A time means what the server had stored by then. "query", "log" and "show" go by
the time that a record has: it is a moment earlier, and any for imported ones.
A time after the end of the backup restores the latest state, with a warning:
after a crash, the backup may lack the last writes before that time.

A position means the state right after that record, without a later purge,
redaction or compaction. A position inside a transaction is an error.

Machines whose key or archived records are missing are named in a warning.` + backupStatuses,
		flags: func(f *flag.FlagSet) {
			b.flag(f)
			f.Var(&to, "to", "the `moment`, where a number is a position: "+momentHelp)
			f.Func("generation", "a `name` of \"backups ls\": of which history, if there are several, because a copy of the database was written to as well", func(name string) error {
				if generation = name; name == "" {
					return errors.New("it is empty: leave the flag out, or name one")
				}
				return nil
			})
			f.BoolVar(&nearest, "nearest", false, "if the moment cannot be restored, take the nearest one before it")
		},
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			if !to.newest() && to.at.IsZero() && to.number == 0 {
				return wrongf("restore: -to 0: the first position is 1")
			}
			if _, err := os.Lstat(c.args[0]); err == nil {
				return fmt.Errorf("%s: %w", c.args[0], errFileExists)
			}
			if err := b.open(c); err != nil {
				return err
			}
			stop := b.read.progress().show(c)
			defer stop()
			restored, err := b.restore(ctx, c.args[0], backup.Moment{Generation: generation, Pos: to.number, Time: to.at})
			if errors.Is(err, backup.ErrEmpty) {
				return backup.ErrEmpty
			}
			if several, ok := errors.AsType[*backup.HistoriesError](err); ok {
				return askHistory(several)
			}
			if e, ok := errors.AsType[*backup.MomentError](err); ok && nearest && e.Nearest != nil {
				c.note("%v", err)
				restored, err = b.restore(ctx, c.args[0], *e.Nearest)
			}
			if err != nil {
				return err
			}
			if to.at.After(restored.Newest.Time) {
				c.note("the requested time is after the end of the backup: writes after %s, if there were any, are not included",
					exactly(restored.Moment.Time))
			}
			stop()
			x := b.checkRestored(ctx, c, restored.Path)
			defer x.print(c)
			if c.json {
				c.printJSON(struct {
					backup.Restored
					External external
				}{restored, x})
				return nil
			}
			fmt.Fprintf(c.out, "%s has %s, as of position %s, %s: %s in %v\n", printable(restored.Path), count(restored.Machines, "machine"),
				thousands(restored.Moment.Pos), exactly(restored.Moment.Time), size(restored.Bytes), round(restored.Took))
			for _, s := range restored.Skipped {
				fmt.Fprintf(c.out, "a newer full copy was damaged, and not needed: %s\n", printable(s))
			}
			return nil
		})}
}

// restoredCheckTime limits the check of a restored file, because a server waits for the file.
const restoredCheckTime = 30 * time.Second

// checkRestored looks for the keys and archived records that a restored file needs. The file is
// valid whatever the result.
func (b *continuous) checkRestored(ctx context.Context, c *call, path string) (x external) {
	ctx, cancel := context.WithTimeout(ctx, restoredCheckTime)
	defer cancel()
	k, err := b.externalCheck(path)
	if err == nil {
		err = readStore(path, b.settings, func(store engine.Engine) error {
			found, err := k.all(ctx, c, store)
			x.add(found)
			return err
		})
	}
	if k != nil && ctx.Err() != nil && err != nil {
		err = fmt.Errorf("stopped after %s", count(k.done.done.Load(), "machine"))
	}
	if err != nil {
		x.skip(fmt.Errorf("%w: run \"%s check\"", err, c.name))
	}
	return x
}
