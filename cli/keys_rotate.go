package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/run/progress"
)

func keysRotateCommand() *command {
	return &command{name: "keys rotate", args: "<file.db>", group: groupMaintain, summary: "encrypt a file, or rotate its key", opens: true, asks: true,
		text: `
Add a new key to the key file, and re-encrypt the database with it. If some data
is still unencrypted or uses an older key, the latest key is used and no key is
added. An interrupted rotation is therefore completed by the next one. The
server must be stopped.

-keys specifies the key file, which is created if it does not exist. Keep a copy
of it, separate from your backups: without its keys, the database is lost. Old
keys stay in the file, because backups need them. Give the server the updated
key file before you start it.`,
		run: func(ctx context.Context, c *call) error {
			path := c.keys
			if path == "" {
				path = os.Getenv("ENCRYPTION_KEY_FILE")
			}
			if path == "" {
				return usageErrorf("keys rotate: specify the key file with -keys")
			}
			c.keys = path
			next, err := nextKey(ctx, c, path)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("%s will be encrypted with the latest key in %s.", c.args[0], path)
			if next > 0 {
				what = fmt.Sprintf("Key %d will be added to %s, and %s will be encrypted with it.", next, path, c.args[0])
			}
			if err := c.confirm(ctx, what); err != nil {
				return err
			}
			if next > 0 {
				if err := addKey(path, next, c.args[0]); err != nil {
					return err
				}
			}
			if err := syncKeys(path); err != nil {
				return fmt.Errorf("the key file may not be on disk, so the database was not changed: %w", err)
			}
			return c.write(ctx, func(db *savepoint.DB) error {
				var read term.Progress
				read.Total.Store(2 * used(db)) // the file is read again at the end, to find which keys are in use
				stop := read.Show(c.stderr)
				use, err := db.Rekey(progress.WithRead(ctx, func(n int64) { read.Done.Add(n) }))
				stop()
				if err != nil {
					return err
				}
				printKeys(c, use)
				return nil
			})
		}}
}

// nextKey returns the ID for a new key in the key file at path. It returns 0, meaning that no key
// should be added, if some data is not yet encrypted with the latest existing key.
func nextKey(ctx context.Context, c *call, path string) (id uint32, err error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		c.noKeys = true
		defer func() { c.noKeys = false }()
		return 1, c.writable(ctx) // the database is not encrypted yet
	}
	latest, err := encryption.File(path).Current()
	if err != nil {
		return 0, err
	}
	err = c.read(ctx, func(d *database) error {
		if d.live != nil {
			return errLive
		}
		use, err := d.KeyUse(ctx)
		for _, u := range use {
			if u.Key != latest.ID() && u.Values > 0 {
				return err
			}
		}
		id = latest.ID() + 1
		return err
	})
	return id, err
}
