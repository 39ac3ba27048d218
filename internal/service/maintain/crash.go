package maintain

import (
	"context"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/threshold"
)

var rebuildBatch = threshold.New("maintain.rebuildBatch", 64, 1) // machines that are rebuilt between two rests

// checkAfterCrash rebuilds the machines of a kind once after an unclean close, to find any that
// cannot be rebuilt. After a clean close, it only resumes a check that an earlier process left
// unfinished.
//
// The machines in play and the recently written ones are checked immediately. So are all others,
// unless the cursor is stored: then they follow at the pace of the verification. With Env.Repairs
// that sweep does not pause between its slices, because a corrupt machine is unusable until the
// sweep reaches it.
func (k *Kind) checkAfterCrash(ctx context.Context) error {
	env, start := &k.of.env, time.Now()
	c := cursor{kind: k.Kind, sweep: catalog.CrashSweep}
	machines := 0
	failed := 0
	paced := false
	p := k.pass(nil, func(ctx context.Context, ids []string) error {
		for batch := range slices.Chunk(ids, rebuildBatch) {
			began := time.Now()
			n, err := k.machines.Rebuild(ctx, batch)
			machines, failed = machines+len(batch), failed+n
			if err == nil && paced {
				err = env.Catalog.Tasks.Rest(ctx, task.Idle, began)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if env.Crashed {
		if err := k.checkUrgent(ctx, &c, p); err != nil {
			return err
		}
		if c.stored {
			env.Catalog.Log.Info("rebuilt the machines in play after an unclean close, to check them for corruption; the finished machines will be checked in the background",
				"kind", k.Name, "machines", machines, "failed", failed)
		}
	}
	paced = c.stored || !env.Crashed
	if paced && pace.Rest(ctx, firstPass) != nil {
		return nil
	}
	if !env.Crashed && (c.open(ctx) != nil || c.ended()) { // After an error, the next start resumes.
		return nil
	}
	for {
		if err := c.continueSweep(ctx, p); err != nil {
			return err
		}
		if c.ended() {
			break
		}
		if !env.Repairs && pace.Rest(ctx, passEvery) != nil {
			return nil
		}
	}
	env.Catalog.Log.Info("rebuilt all machines after an unclean close", "kind", k.Name, "machines", machines, "failed", failed, "took", time.Since(start))
	return nil
}

// checkUrgent begins a new sweep, and visits the machines that a crash is most likely to affect.
func (k *Kind) checkUrgent(ctx context.Context, c *cursor, p *Pass) error {
	if err := c.open(ctx); err != nil {
		return err
	}
	if err := c.renew(ctx); err != nil {
		return err
	}
	if err := p.InPlay(ctx); err != nil || !k.Feeds() {
		return err
	}
	return p.Written(ctx, k.recent(), k.of.env.OpenedAt, nil)
}
