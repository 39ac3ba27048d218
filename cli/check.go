package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/run/progress"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

func checkCommand() *command {
	var rules string
	return &command{name: "check", args: "<file.db>", group: groupCheck, summary: "verify the integrity of a database file", opens: true, shards: directly,
		text: `
Compare the contents of a file with the checksums that every write updates. This
detects pages that are lost, stale or misplaced. Then check that the keys of its
erasable machines and its archived records exist. The file is not changed. If
the command lacks the key store, the archive or the keys, it warns about what it
skipped, and the exit status is still 0. Records that were compacted without an
archive do not count as missing. With -json, these findings are in the field
external.

For a copy that cp, rsync or tar made while the original was being written, the
command reports whether it is consistent, and as of which point in time. Use
"adopt" to turn such a copy into a database.

With -rules, check every state against the rules from "learn" instead, and print
where each machine first violates each rule.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&rules, "rules", "", "check states against the rules in `file` (see \"learn\")")
		},
		run: func(ctx context.Context, c *call) error {
			if rules != "" {
				return checkRules(ctx, c, rules)
			}
			if c.onShard() {
				return c.errNoShards()
			}
			var rejected error
			err := c.read(ctx, func(d *database) error {
				rep, err := runCheck(ctx, c, d)
				if err == nil && len(rep.Differs) > 0 {
					rejected = checkError(&rep)
					return nil
				}
				if err != nil {
					return err
				}
				x, unread := checkExternal(ctx, c, d)
				if c.json {
					c.printJSON(struct {
						Right    bool               `json:"right"`
						Report   engine.CheckReport `json:"report"`
						External external           `json:"external"`
					}{rep.OK() && len(x.Missing) == 0, rep, x})
				} else {
					printCheck(c, &rep, "checked")
				}
				x.print(c)
				return errors.Join(metaError(d), checkError(&rep), x.verdict(), unread)
			})
			if rejected != nil || errors.Is(err, savepoint.ErrCorrupt) {
				return checkCopy(c, errors.Join(rejected, err))
			}
			return err
		}}
}

// checkExternal looks for the keys and archived records that an open database needs.
func checkExternal(ctx context.Context, c *call, d *database) (x external, _ error) {
	o, err := c.settings()
	if err != nil {
		return x, err
	}
	a, err := archiveOf(o, c.args[0])
	if err != nil {
		return x, err
	}
	k, err := newExternalCheck(o, a)
	if err != nil {
		return x, err
	}
	found, err := k.all(ctx, c, d.engine)
	if err == nil && d.live != nil {
		found, err = k.confirm(ctx, d.engine, found)
	}
	x.add(found)
	if d.live != nil && o.KeyStore != nil {
		x.Unchecked = append(x.Unchecked, `keys that the running server holds in memory were not checked: "backups validate" checks them`)
	}
	return x, err
}

func runCheck(ctx context.Context, c *call, d *database) (engine.CheckReport, error) {
	checker, ok := contract.As[engine.File](d.engine)
	if !ok {
		return engine.CheckReport{}, fmt.Errorf("%w: the engine does not keep checksums", savepoint.ErrUnsupported)
	}
	var read term.Progress
	if size, err := d.engine.Size(ctx); err == nil {
		read.Total.Store(size.FileBytes - size.FileFree)
	}
	defer read.Show(c.stderr)()
	return checker.Check(progress.WithRead(ctx, func(n int64) { read.Done.Add(n) }))
}

// checkCopy examines a file that was rejected as a database. It may be a valid copy that was made
// while the original was being written.
func checkCopy(c *call, rejected error) error {
	o, err := c.settings()
	if err != nil {
		return err
	}
	e, err := bolt.Open(c.args[0], &bolt.Options{ReadOnly: true, AdoptCopy: true, Keys: o.Encryption, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		if c.json {
			c.printJSON(map[string]any{"right": false, "problem": rejected.Error()})
		}
		return problemsf("%w", rejected)
	}
	copied := *e.OpenReport().Copy
	if err := e.Close(); err != nil {
		return err
	}
	if c.json {
		c.printJSON(map[string]any{"right": copied.Complete, "copy": copied, "problem": rejected.Error()})
	} else {
		fmt.Fprintf(c.out, "The file cannot be opened as a database: %s\n", term.Printable(rejected.Error()))
		fmt.Fprintf(c.out, "It is valid as a copy that was made while the original was being written, as of\nposition %s, %s, with %s.\n",
			term.Thousands(copied.Pos), exactly(copied.Time), term.Count(copied.Machines, "machine"))
		fmt.Fprintf(c.out, "Run \"%s adopt\" to turn it into a database. If it is not a copy, its disk\nhas lost writes: keep the file, and restore a backup.\n", c.name)
	}
	if !copied.Complete {
		return problemsf("the copy may lack writes from the last seconds before it was made: make a new copy")
	}
	return nil
}
