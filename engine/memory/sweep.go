package memory

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/trimmed"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// sweepAfter is the lowest number of removed events that makes a sweep due.
var sweepAfter = threshold.New("memory.sweepAfter", 4096, 1)

// sweepIfDue removes from the index the entries of purged machines, and those of trimmed events
// that no reader needs. It waits until the removed events are a quarter of the index, so that its
// cost follows the removals. The caller holds mu.
func (d *database) sweepIfDue() {
	if d.removed < max(sweepAfter, len(d.index)/4) {
		return
	}
	slowest := uint64(engine.All)
	for name, note := range d.notes {
		if strings.HasPrefix(name, record.NoteFeed) {
			slowest = min(slowest, trimmed.SavedPosition(note))
		}
	}
	var markers trimmed.Sweep
	var kept []indexEntry
	for _, p := range slices.Backward(d.index) {
		if d.machines[p.m.key] != p.m {
			continue
		}
		firstStored := uint64(engine.All)
		if len(p.m.events) > 0 {
			firstStored = p.m.events[0].seq
		}
		entry := trimmed.Entry{Number: p.m.head.Number, Seq: p.seq, Pos: p.pos, Time: p.terms.Time}
		if markers.Keeps(entry, firstStored, slowest) {
			kept = append(kept, p)
		}
	}
	slices.Reverse(kept)
	d.index = kept
	d.removed = 0
}
