package cli

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
)

func backupCommand() *command {
	return &command{name: "backup", args: "<file.db> <copy.db>", group: groupBackup, summary: "write a verified copy of a database", opens: true,
		text: `
Copy a database to a new file. The copy is consistent as of one point in time,
and appears under its name only when it is complete, verified and synced to
disk. The database file is not changed, even if its server crashed.

An existing file is replaced only if it is an older backup of the same database.
One that contains records the database lacks, or predates a salvage, is kept as
<copy.db>.kept. If the database has corrupt values, the older backup is also
kept.`,
		run: func(ctx context.Context, c *call) error {
			var rep engine.BackupReport
			before := keepBefore(c.args[1])
			err := c.read(ctx, func(d *database) (err error) {
				size, err := d.engine.Size(ctx)
				if err != nil {
					return err
				}
				defer newFile(c.args[1], size.FileBytes-size.FileFree).Show(c.stderr)()
				rep, err = d.BackupFile(ctx, c.args[1])
				return err
			})
			if kept := before(rep.Damaged > 0); kept != "" {
				c.note("the previous backup is kept as %s: it may contain intact copies of the corrupt values", kept)
			}
			if err != nil {
				return err
			}
			if rep.Kept != "" && !warnedOf(c, rep.Kept) {
				c.note("%s may contain records that %s lacks; it is kept as %s", c.args[1], c.args[0], rep.Kept)
			}
			return printBackup(c, &rep)
		}}
}

// warnedOf reports whether the command has already printed a warning that the previous backup was
// kept under the name kept. The library logs that warning. The command sees it only if it made the
// backup itself, rather than through a running server.
func warnedOf(c *call, kept string) bool {
	for text := range c.warned.Range {
		if strings.Contains(text.(string), "kept "+kept) {
			return true
		}
	}
	return false
}

// keepBefore protects the backup at path, which is about to be replaced, by hard-linking it under a
// second name. The caller calls done after writing the new backup. If the new backup is corrupt,
// done keeps the link and returns its name. Otherwise done removes the link and returns "". An
// existing link from an earlier run is never replaced, because that backup is older and more likely
// to be intact.
func keepBefore(path string) (done func(corrupt bool) string) {
	name := path + ".before-damage"
	if os.Link(path, name) != nil { // there is no backup yet, or one was kept earlier
		return func(bool) string { return "" }
	}
	return func(corrupt bool) string {
		if corrupt {
			return name
		}
		_ = os.Remove(name) // it is only a hard link
		return ""
	}
}

func printBackup(c *call, rep *engine.BackupReport) error {
	if c.json {
		c.printJSON(rep)
	} else {
		fmt.Fprintf(c.out, "%s contains %s, up to position %s: %s in %v\n", term.Printable(c.args[1]), term.Count(rep.Machines, "machine"), term.Thousands(rep.Pos), term.Size(rep.Bytes), term.Round(rep.Took))
	}
	if rep.Damaged > 0 {
		return problemsf("the database and its copy contain %s that cannot be read; run \"%s scrub\" to list the affected machines", term.Count(rep.Damaged, "value"), c.name)
	}
	return nil
}
