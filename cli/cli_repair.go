package cli

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// repairHelp ends the help of the commands that use call.repair, except for set.
const repairHelp = `

A running server makes the change itself, through its admin socket. Otherwise
a kind with its own events requires your Go types; games of the packages keep
and document do not.`

// repairer returns the running server, or else the database itself.
func (d *database) repairer() repair.Repairer {
	if d.live != nil {
		return unexported.Get[repair.Repairer](d.live)
	}
	return bridge.Of(d.DB)
}

// olderServer applies if a running server makes the repair, with its own version of the kind.
var olderServer = remedy{savepoint.ErrNewer, "the running server cannot read what a newer release wrote: choose records that its own release wrote, or deploy a release that lists the missing events and fields"}

// repair is like change, but also works through a running server. It sets q's kind and ID, and
// calls look, which may complete q. If the user confirms, it executes q and calls done.
func (c *call) repair(ctx context.Context, q *repair.Request, look func(*database, savepoint.Head) (string, error), done func(repair.Result, error) error) error {
	var what string
	var server repair.Repairer
	if err := c.read(ctx, func(d *database) error {
		head, err := d.find(ctx, c.args[1])
		if err != nil {
			return err
		}
		q.Kind, q.ID = head.Kind, head.ID
		if d.live != nil {
			server = d.repairer() // Each call connects again, so it reaches a successor too.
			c.remedies = append(c.remedies, olderServer)
		} else if _, err := c.machines(ctx, d.DB, head.Kind); err != nil {
			return err
		} else if q.Op == repair.Set || q.Op == repair.Fork { // A recovery may store nothing, so it warns by itself.
			c.warnOfUpgrade(head)
		}
		if d.follows && erases(q) {
			if err := c.checkErasure(ctx, d, head); err != nil {
				return err
			}
		}
		if what, err = look(d, head); err == nil && what != "" && q.Op != repair.Unarchive { // It changes no state.
			var r repair.Result
			r, err = d.repairer().Repair(ctx, repair.Request{Op: repair.Check, Kind: q.Kind, ID: q.Target()})
			q.Seen = head.Seq
			if erases(q) {
				q.Game = r.Game
			}
		}
		return err
	}); err != nil || what == "" {
		return err
	}
	if err := c.confirm(ctx, what); err != nil {
		return err
	}
	execute := func(r repair.Repairer) error {
		c.repairer = r
		result, err := r.Repair(ctx, *q)
		if err != nil && ctx.Err() != nil {
			c.note("the change may have been made just before the interruption, so read the machine's log before you repeat it")
		}
		return done(result, err)
	}
	if server != nil {
		return execute(server)
	}
	return c.write(ctx, func(db *savepoint.DB) error {
		if _, err := c.machines(ctx, db, q.Kind); err != nil {
			return err
		}
		if c.sharesShard(db) && q.Op != repair.Purge && q.Op != repair.Fork && q.Op != repair.Unarchive {
			if _, kept := keepKindVersion(ctx, db, &savepoint.KindInfo{Name: q.Kind}); kept {
				c.warn("the servers of a shared shard are not told of this change: if one has the game in memory, its saves fail until it calls Reload or restarts")
			}
		}
		return execute(bridge.Of(db))
	})
}

func erases(q *repair.Request) bool {
	return q.Op == repair.Purge || q.Op == repair.Redact || q.Op == repair.RedactEverywhere || q.Op == repair.RedactAsPlayed
}

// warnOfUpgrade warns if this binary would store a machine's state in a newer version than it has.
func (c *call) warnOfUpgrade(head savepoint.Head) {
	for _, k := range c.kinds {
		if slices.Contains(k.names(), head.Kind) && k.version().Compare(head.Version) > 0 {
			c.warn(fmt.Sprintf("%s/%s has version %s, and this binary stores the result as version %s: if an older release is to serve it, use that release's binary", head.Kind, head.ID, head.Version, k.version()))
		}
	}
}

// preview returns the result of a dry run of q.
func (d *database) preview(ctx context.Context, q repair.Request) (repair.Result, error) {
	q.DryRun = true
	return d.repairer().Repair(ctx, q)
}

// signatureFlags adds the flags for the operator and the reason of a repair.
func signatureFlags(f *flag.FlagSet, q *repair.Request) {
	q.Actor = record.ActorAdmin
	f.StringVar(&q.Reason, "because", "", "store this `reason` with the record")
	f.Func("by", "store the operator's `name` with the record, as the actor admin:name", func(name string) error {
		q.Actor = operator(name)
		return nil
	})
}

// operator returns the actor for an operator. The prefix tells it from a player of the same name.
func operator(name string) string {
	if name == "" {
		return record.ActorAdmin
	}
	return record.ActorAdmin + ":" + name
}

// forRepair is like point, for a repair.Request.
func (p *pointFlag) forRepair() repair.Point {
	return repair.Point{Time: p.at, BySeq: !p.isLatest(), Seq: p.number}
}
