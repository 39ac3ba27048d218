package maintain

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

const (
	sampleAfter    = 5 * time.Second // delay from Start to sampleStale
	sampleHeads    = 4096            // heads from which the sample is chosen
	samplePerPhase = 8
	sampleSize     = 64
)

// sampleStale checks a few machines in each stored phase, so that stale heads are noticed soon even
// if no machine is loaded. The verification checks the rest later, and reports a failing database.
func (k *Kind) sampleStale(ctx context.Context) error {
	p := k.pass(nil, func(ctx context.Context, ids []string) error {
		for _, id := range ids {
			began := time.Now()
			k.machines.CheckHead(ctx, id)
			if err := k.of.env.Catalog.Tasks.Rest(ctx, task.Brisk, began); err != nil {
				return err
			}
		}
		return nil
	})
	chosen, perPhase := 0, map[string]int{}
	p.Page, p.Select = sampleHeads, func(h *heads.Stored) bool {
		if chosen == sampleSize || h.Err != nil || perPhase[h.Head.Phase] == samplePerPhase || !k.machines.MayBeStale(h) {
			return false
		}
		chosen++
		perPhase[h.Head.Phase]++
		return true
	}
	_ = p.Sweep(ctx, "", func(string) error { return engine.Stop })
	return nil
}
