package catalog

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/task"
)

// manyFinished returns the number of finished machines that take about a second to rebuild.
func (c *Catalog) manyFinished() int64 { return 10 * c.largeKind() }

// AdviseAsStored logs a warning, in the background, if the kind has many finished machines (10,000
// or more) and lacks FinalAsStored. It logs nothing if a rehearsal has given that advice; see
// MarkAdvised.
func (k *Kind) AdviseAsStored() {
	if k.FinalAsStored || len(k.Final) == 0 || k.IsNew || k.Untyped || k.catalog.ReadOnly {
		return
	}
	k.catalog.Tasks.Start(task.Task{Name: "count the finished machines of " + k.Name, After: surveyDelay, Stage: task.BeforeWrites, Run: k.adviseAsStored})
}

func (k *Kind) adviseAsStored(ctx context.Context) error {
	counts, err := k.catalog.Engine.Counts(ctx)
	if err != nil {
		return err
	}
	var n int64
	for _, c := range counts {
		if k.mayBeFinished(c) && c.Phase != engine.OtherPhases {
			n += c.Machines
		}
	}
	if n >= k.catalog.manyFinished() && !slices.Contains(k.catalog.Advised(), k.Stored) {
		k.catalog.Log.Warn("a large kind has Final but not FinalAsStored, so the first lists of a new version may wait until all its finished machines have been rebuilt: set Kind.FinalAsStored, which needs no new Version",
			"kind", k.Name, "finished", n)
	}
	return nil
}

// MarkAdvised records that a rehearsal has advised FinalAsStored for the kinds with the given
// stored names.
func (c *Catalog) MarkAdvised(stored ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advised = append(c.advised, stored...)
	slices.Sort(c.advised)
	c.advised = slices.Compact(c.advised)
}

// Advised returns the names that were passed to MarkAdvised.
func (c *Catalog) Advised() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.advised)
}
