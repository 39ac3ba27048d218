package cli

import (
	"context"
	"strconv"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
)

func keysLsCommand() *command {
	return &command{name: "keys ls", args: "<file.db>", group: groupMaintain, summary: "list the encryption keys that a file uses", opens: true,
		text: `
List how much of a file is encrypted with each key. Key 0 stands for data that
could be encrypted but is not. A key with 0 values is still needed to restore
the latest state from the continuous backup. A key that is not listed is needed
only for older backups, archives and mirrors. If the backup has no URL, this
holds only once the server has run after a rotation.`,
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error {
				use, err := d.KeyUse(ctx)
				if err != nil {
					return err
				}
				printKeys(c, use)
				return nil
			})
		}}
}

func printKeys(c *call, use []engine.KeyUse) {
	if c.json {
		c.printJSON(append([]engine.KeyUse{}, use...))
		return
	}
	t := c.table("rrr")
	t.Header("KEY", "VALUES", "SIZE")
	for _, u := range use {
		t.Row(strconv.FormatUint(uint64(u.Key), 10), term.Thousands(u.Values), term.Size(u.Bytes))
	}
	t.Flush()
}
