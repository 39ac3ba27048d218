package batch

import (
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// This file implements engine.Write.InPlace.

// Limits returns the limits of a step. records is Options.Records: the format of a record can only
// replace the beginning of a log, so a subscriber could not repeat a write in place.
func Limits(records bool) engine.Limits {
	l := layout.StepLimits
	l.InPlace = !records
	return l
}

// replace notes that ev takes the place of the machine's event with the same seq.
func (m *machineState) replace(ev pendingEvent) {
	if m.replaced == nil {
		m.replaced = map[uint64]pendingEvent{}
	}
	m.replaced[ev.entry.Seq] = ev
}

// planReplacements finds the stored blocks that contain the events which m.replaced replaces, and
// makes the batch store their events again, with the replacements. A corrupt block is removed too,
// because it may still show what was to be erased. It must run after planTrim, and like that,
// before the transaction removes events.
func (b *Batch) planReplacements(m *machineState) {
	if len(m.replaced) == 0 {
		return
	}
	tx := b.writer.Tx
	seqs := slices.Sorted(maps.Keys(m.replaced))
	for _, seq := range seqs {
		if m.before.Number != m.head.Number || seq > m.before.Seq {
			break // The event is not in the file yet.
		}
		k, _ := tx.Events.Cursor().Before(buckets.AppendValueAfter(b.writer.Key[:0], m.head.Number, seq))
		number, first, _, ok := buckets.SplitValueKey(k)
		trimmed := m.trimBlocks && first <= m.trimThrough // planTrim has kept its later events.
		found := len(m.outdated) > 0 && m.outdated[len(m.outdated)-1] == first
		if !ok || number != m.head.Number || trimmed || found {
			continue
		}
		m.outdated = append(m.outdated, first)
		if block, err := b.trimmed.ReadOwned(tx, number, first); err == nil {
			b.storeAgain(m, &block)
		}
	}
	c := &b.changes
	c.events = slices.DeleteFunc(c.events, func(ev pendingEvent) bool {
		_, replaced := m.replaced[ev.entry.Seq]
		return replaced && ev.m == m && ev.number == m.head.Number
	})
	for _, seq := range seqs {
		c.events = append(c.events, m.replaced[seq])
	}
}
