package bolt

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// liveCounts holds the current machine counts in memory. Unlike the stored counts, they include the
// writes that are only in the journal.
type liveCounts struct {
	machines atomic.Int64  // number of heads
	last     atomic.Uint64 // upper bound on the positions of all readable records
	eras     []engine.Era  // the eras of the positions; set by Open

	mu     sync.Mutex
	counts layout.Counts
}

func (l *liveCounts) set(c layout.Counts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts = c
}

// willReach sets the upper bound on readable positions to pos. It must be called before the records
// up to pos become readable.
func (l *liveCounts) willReach(pos uint64) { l.last.Store(pos) }

// setCounters updates the values that change with every transaction.
func (l *liveCounts) setCounters(c *layout.Counters) {
	l.machines.Store(int64(c.Machines))
	l.last.Store(c.Pos)
}

func (l *liveCounts) add(change layout.Counts) {
	if len(change) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Add(change)
}

// all returns the counts that are not zero, in order.
func (l *liveCounts) all() []engine.Count {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]engine.Count, 0, len(l.counts))
	for _, g := range slices.SortedFunc(maps.Keys(l.counts), engine.Count.Compare) {
		g.Machines = l.counts[g]
		if g.Machines > 0 {
			out = append(out, g)
		}
	}
	return out
}
