package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/shardsocket"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// OnShards lets the commands take the URL of a database server, such as PostgreSQL, in place of a
// file, and adds the flag -shard. They call open to access the shard.
//
// Commands that only read work from any host, also while a server owns the shard. If the server
// that owns the shard runs on this host with Options.Admin, a command has that server make its
// changes. Otherwise the command opens the shard for writing, which succeeds only if the shard has
// no owner. If your servers open their shards as shared, the function open must do so too.
//
// Give the commands the servers' archive, key store and mirrors with [Options].
func OnShards(open Shards) Option { return func(p *program) { p.openShard = open } }

// A shard is the database of a command that was given a URL.
type shard struct {
	url  string // with its password, so it must never be printed; "" if the database is a file
	name string
}

func (c *call) onShard() bool { return c.shard.url != "" }

const (
	reachOwner = "run this command on the owner's host, as its user, where the server needs\n  ADMIN_SOCKET=true; or stop the shard's servers first"
	stopOwner  = "stop the shard's servers first, or make the change from within the server"
)

// errNoShards returns the error for a command or a binary that cannot work on a shard.
func (c *call) errNoShards() error {
	if c.command.shards != fileOnly && c.openShard == nil {
		return usageErrorf("%s: this binary takes a path, not a URL: to open a shard, build your own with cli.Main(cli.Kind(yourKind), cli.OnShards(open)), as docs/SCALING.md shows", c.command.name)
	}
	return usageErrorf("%s needs a file, and takes a path, not a URL: for a shard, use the database server's own tools, or copy it to a file with savepoint-copy", c.command.name)
}

// readShard returns an engine that reads the shard. For a command that needs the owner, it reads
// through the owner's socket if possible. The others put no load on that server.
func (c *call) readShard(ctx context.Context, d *database, o *savepoint.Options) (engine.Engine, error) {
	follower, err := c.openShard(ctx, c.shard.url, c.shard.name, false)
	if errors.Is(err, fs.ErrNotExist) {
		c.remedies = append(c.remedies, remedy{fs.ErrNotExist, "name an existing shard with -shard"})
	}
	if err != nil {
		return nil, err
	}
	if c.command.prefersOwner() {
		if d.live, d.serverDir, err = shardsocket.Dial(ctx, follower); err != nil && ctx.Err() == nil {
			c.warn("cannot use the admin socket of the shard's last owner: " + withoutPrefix(err.Error()))
		}
	}
	if d.live != nil {
		_ = follower.Close() // It has only read.
		return d.live, nil
	}
	if err := c.checkKeyStore(o); err != nil {
		return nil, errors.Join(err, follower.Close())
	}
	d.follows = true
	return follower, nil
}

// writeShard opens the shard for writing, calls fn and closes it.
func (c *call) writeShard(ctx context.Context, o *savepoint.Options, fn func(*savepoint.DB) error) error {
	eng, err := c.takeShard(ctx)
	if err != nil {
		return err
	}
	o.Engine = eng
	o.Admin = false
	db, err := c.openToWrite(ctx, o)
	if err != nil {
		return errors.Join(err, eng.Close())
	}
	if db.OpenReport().Created {
		c.note("the shard did not exist, and was created: check -shard if you did not expect that")
	}
	return errors.Join(fn(db), db.Close())
}

// sharesShard reports whether servers may write to db, which the command has opened for writing.
func (c *call) sharesShard(db *savepoint.DB) bool {
	_, alone := contract.As[engine.Owner](bridge.Of(db).Engine())
	return c.onShard() && !alone
}

// takeShard opens the shard's engine for writing, which may wait for the lease of a dead owner.
func (c *call) takeShard(ctx context.Context) (engine.Engine, error) {
	said := make(chan struct{})
	slow := time.AfterFunc(2*time.Second, func() {
		defer close(said)
		c.note("waiting for the shard's lease")
	})
	eng, err := c.openShard(ctx, c.shard.url, c.shard.name, true)
	if !slow.Stop() {
		<-said
	}
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	return eng, nil
}
