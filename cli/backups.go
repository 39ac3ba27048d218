package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/backup"
)

// continuous is the flag of the verbs that use a continuous backup.
type continuous struct {
	from string
	only bool // if the directory has only one backup it is meant, whatever its name
}

func (b *continuous) flag(f *flag.FlagSet) {
	f.StringVar(&b.from, "from", "", "the `directory` of the continuous backup; default: BACKUP_DIRECTORY, or that of -config")
}

// target returns the continuous backup of the database in the file at path. The directory holds one for each database, or is one itself.
func (b *continuous) target(c *call, path string) (backup.Target, error) {
	o, err := c.settings()
	if err != nil {
		return nil, err
	}
	if b.from == "" {
		b.from = o.Backup.Directory
	}
	if b.from == "" && o.Backup.Target != nil {
		return o.Backup.Target, nil
	}
	if b.from == "" {
		return nil, wrongf("%s: name the directory of the backup with -from", c.verb.name)
	}
	if _, err := os.Stat(b.from); err != nil {
		return nil, err
	}
	isBackup := func(dir string) bool {
		info, err := os.Stat(filepath.Join(dir, "generations"))
		return err == nil && info.IsDir()
	}
	for _, dir := range []string{b.from, filepath.Join(b.from, filepath.Base(path))} {
		if isBackup(dir) {
			return backup.Dir(dir), nil
		}
	}
	entries, err := os.ReadDir(b.from)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if dir := filepath.Join(b.from, e.Name()); isBackup(dir) {
			names = append(names, dir)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no continuous backup", b.from)
	}
	if b.only && len(names) == 1 {
		c.note("this is the backup in %s", names[0])
		return backup.Dir(names[0]), nil
	}
	return nil, wrongf("%s has no backup with the name of %s: name one with -from: %s", b.from, filepath.Base(path), strings.Join(names, " "))
}

func backupsLsVerb() *verb {
	var b continuous
	return &verb{name: "backups ls", args: "<file.db>", group: copies, about: "which moments the continuous backup has", opens: true, flags: b.flag,
		text: `
List the full copies of the continuous backup of a database, and up to when each
moment after them can be restored. The file need not be there any more.`,
		run: func(ctx context.Context, c *call) error {
			target, err := b.target(c, c.args[0])
			if err != nil {
				return err
			}
			generations, err := backup.List(ctx, target)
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
		}}
}

func backupsValidateVerb() *verb {
	var b continuous
	return &verb{name: "backups validate", args: "<file.db>", group: copies, about: "read the whole continuous backup, and check it", opens: true, flags: b.flag,
		text: `
Read everything that the continuous backup of a database has, and compare it
with what was written. Call it once a week, and restore to a new path now and
then.`,
		run: func(ctx context.Context, c *call) error {
			target, err := b.target(c, c.args[0])
			if err != nil {
				return err
			}
			counted := &countedTarget{Target: target}
			stop := counted.progress().show(c)
			found, err := backup.Check(ctx, counted)
			stop()
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(found)
			} else {
				for _, p := range found.Problems {
					fmt.Fprintln(c.out, printable(p.String()))
				}
				fmt.Fprintf(c.out, "%s, %s and %s of changes read, %s: %s\n", count(found.Copies, "full backup"), count(found.Chunks, "chunk"),
					count(found.Segments, "segment"), size(found.Bytes), count(len(found.Problems), "problem"))
			}
			if !found.OK() {
				return foundf("parts of the backup are damaged or missing")
			}
			return compareWithFile(ctx, c, target)
		}}
}

// compareWithFile returns an error if a backup, however sound, would not bring back the file that the first argument names.
func compareWithFile(ctx context.Context, c *call, target backup.Target) error {
	d, err := c.open(ctx, c.args[0])
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			c.note("whether it is the backup of this file is not known: %v", err)
		}
		return nil
	}
	id := d.OpenReport().Identity.ID
	last, err := lastPosition(ctx, d)
	if err = errors.Join(err, d.Close()); err != nil {
		return err
	}
	generations, err := backup.List(ctx, target)
	if err != nil {
		return err
	}
	if ofAnother(generations, id) {
		return foundf("this is the backup of another database: %s has none there, give it a directory of its own", c.args[0])
	}
	if d.live == nil && last > 0 && !slices.ContainsFunc(generations, func(g backup.Generation) bool { return g.Newest != nil && g.Newest.Pos >= last }) {
		c.note("the file has records up to position %s, and the backup does not: %s", thousands(last), backupCatchesUp)
	}
	return nil
}

const backupCatchesUp = "it is complete again after the next start of the server"

// ofAnother reports whether a backup was written by other databases only than the one with this id.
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
with a continuous backup does this by itself.`,
		flags: func(f *flag.FlagSet) {
			b.flag(f)
			f.IntVar(&keep, "keep", keep, "keep this `many` of the newest full copies in any case")
			f.IntVar(&days, "days", days, "keep each moment of this many `days`")
		},
		run: func(ctx context.Context, c *call) error {
			if keep < 1 || days < 0 {
				return wrongf("backups prune: use a -keep of 1 or more, and a -days of 0 or more")
			}
			target, err := b.target(c, c.args[0])
			if err != nil {
				return err
			}
			what := fmt.Sprintf("Full copies that are older than %s are removed, but for the newest %d.\nMoments before the oldest one that is left cannot be restored any more.", count(days, "day"), keep)
			if err := c.confirm(ctx, what); err != nil {
				return err
			}
			removed, err := backup.Prune(ctx, target, keep, time.Duration(days)*24*time.Hour)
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
		}}
}

// askHistory returns the error of a moment that several histories have, a line for each.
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
	b := continuous{only: true} // the name is that of a new file
	var to moment
	var nearest bool
	var generation string
	return &verb{name: "restore", args: "<new.db>", group: copies, about: "write any moment of the continuous backup to a new file", opens: true,
		text: `
Restore a database from its continuous backup: the newest moment, or an earlier
one. There must be no file of that name; move a damaged one aside first. To
restore a copy that "backup" has made, copy it to the path of the database.

A time means what the server had stored by then. "query", "log" and "show" go by
the time that a record has: it is a moment earlier, and any for imported ones.
A time after the end of the backup restores the latest state, with a warning:
after a crash, the backup may lack the last writes before that time.

A position means the state right after that record, without a later purge,
redaction or compaction. A position inside a transaction is an error.`,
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
		run: func(ctx context.Context, c *call) error {
			if !to.newest() && to.at.IsZero() && to.number == 0 {
				return wrongf("restore: -to 0: the first position is 1")
			}
			target, err := b.target(c, c.args[0])
			if err != nil {
				return err
			}
			o, err := c.settings()
			if err != nil {
				return err
			}
			counted := &countedTarget{Target: target}
			defer counted.progress().show(c)()
			restored, err := backup.Restore(ctx, counted, c.args[0], backup.Moment{Generation: generation, Pos: to.number, Time: to.at}, o.Encryption)
			if several, ok := errors.AsType[*backup.HistoriesError](err); ok {
				return askHistory(several)
			}
			if e, ok := errors.AsType[*backup.MomentError](err); ok && nearest && e.Nearest != nil {
				c.note("%v", err)
				restored, err = backup.Restore(ctx, counted, c.args[0], *e.Nearest, o.Encryption)
			}
			if e, ok := errors.AsType[*backup.MomentError](err); ok && e.Nearest == nil {
				return errors.New(err.Error()) // the advice for the others is -nearest, which has none to take
			}
			if err != nil {
				return err
			}
			if to.at.After(restored.Newest.Time) {
				c.note("the requested time is after the end of the backup: writes after %s, if there were any, are not included",
					exactly(restored.Moment.Time))
			}
			if c.json {
				c.printJSON(restored)
				return nil
			}
			fmt.Fprintf(c.out, "%s has %s, as of position %s, %s: %s in %v\n", printable(restored.Path), count(restored.Machines, "machine"),
				thousands(restored.Moment.Pos), exactly(restored.Moment.Time), size(restored.Bytes), round(restored.Took))
			for _, s := range restored.Skipped {
				fmt.Fprintf(c.out, "a newer full copy was damaged, and not needed: %s\n", printable(s))
			}
			return nil
		}}
}
