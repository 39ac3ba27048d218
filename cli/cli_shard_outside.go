package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file checks that a command that opens a shard itself knows what the servers keep outside it.

const passArchive = "pass the servers' Options.Archive to cli.Options"

// checkKeyStore returns an error if the machines of a kind cannot be decrypted. A search would
// silently miss them.
func (c *call) checkKeyStore(o *savepoint.Options) error {
	for _, k := range c.kinds {
		if k.erasable() && o.KeyStore == nil {
			return fmt.Errorf("kind %q is erasable, so the shard cannot be read without its keys: %w", k.names()[0], errs.ErrKeyStore)
		}
	}
	return nil
}

// checkErasure returns an error if an erasure would leave copies of a machine behind. A warning
// would come too late, because the command cannot purge a machine twice.
func (c *call) checkErasure(ctx context.Context, d *database, head savepoint.Head) error {
	o, err := c.settings()
	if err != nil {
		return err
	}
	if o.Archive == nil && d.archivedUpTo(ctx, head) > 0 {
		return fmt.Errorf("nothing was changed, because %s/%s may have archived records: %s, or an empty one if there is none", head.Kind, head.ID, passArchive)
	}
	claim, err := d.engine.Note(ctx, record.NoteOutside)
	if len(claim) == 0 || len(o.Mirrors) > 0 {
		return err
	}
	if o.Archive == nil && o.KeyStore == nil {
		return errors.New("nothing was changed, because the shard has been used with an archive, a key store or mirrors: pass them to cli.Options, or an empty archive if they are gone")
	}
	c.warn("this command has no mirrors: if the servers have any, pass them to cli.Options, or they keep their copy of the machine")
	return nil
}
