package rehearsal

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/text/distinct"
)

// searchedSnapshots is how many of a machine's latest snapshots storedUnsteady reads.
const searchedSnapshots = 100

// storedUnsteady returns the events that the snapshots of a machine show to be nondeterministic. It
// skips what it cannot read, since no load depends on that.
func storedUnsteady(ctx context.Context, log core.StoredLog) (names []string) {
	var unnamed []uint64 // An import or an early release stores only the tag.
	latest := machinelog.Snapshots(engine.All).Backward(true).Limit(searchedSnapshots)
	_, _ = log.Walk(ctx, latest, func(e *machinelog.Entry) error {
		if e.Err != nil {
			return nil
		}
		for _, name := range e.Snapshot.Outcome.Events {
			names = distinct.Append(names, name)
		}
		if core.IsOutcome(e.Snapshot.Tags) && len(e.Snapshot.Outcome.Events) == 0 {
			unnamed = append(unnamed, e.Seq)
		}
		return nil
	})
	for _, seq := range unnamed {
		if e, _, _ := log.Record(ctx, seq); e.Name != "" {
			names = distinct.Append(names, e.Name)
		}
	}
	return names
}

// addUnsteady notes that the named events are nondeterministic.
func (p *plan) addUnsteady(names []string) {
	for _, name := range names {
		p.unsteady[name] = true
	}
}
