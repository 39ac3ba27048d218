package batch

import (
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// changes collects the events, snapshots and index entries that a group's accepted steps will
// store; the ledger holds the heads. The byte slices are not copied, and must stay valid until End
// is called. They belong to the callers of Commit, to journal entries, or to the blocks that a trim
// rewrites.
//
// If index.Groups is set, new events are not collected. See Checkpoint.
type changes struct {
	events    []pendingEvent
	snapshots []pendingSnapshot
	index     feedindex.Entries
}

// pendingEvent is an event that is waiting to be stored under the machine number in its number
// field. If a later step of the group purges the machine, m.head.number no longer equals that
// number, and the event is dropped.
type pendingEvent struct {
	m      *machineState
	number uint64
	kind   uint32
	schema uint64
	entry  format.Entry
}

// pendingSnapshot is a snapshot to be stored or, if drop is set, removed.
type pendingSnapshot struct {
	m      *machineState
	number uint64
	seq    uint64
	kind   uint32
	schema uint64
	bytes  []byte
	drop   bool
}

// hiddenUntilHead reports whether the snapshot can be stored before its machine's new head without
// becoming visible to readers. That is so if the head in the file is missing, has another machine
// number, or has a lower seq than the snapshot.
func (s *pendingSnapshot) hiddenUntilHead() bool {
	return s.number != s.m.before.Number || s.seq > s.m.before.Seq
}

// add collects the changes of a write that the ledger has just accepted for m.
func (c *changes) add(w *engine.Write, m *machineState) {
	h := &m.head
	c.trim(m, w.TrimTo)
	if n := len(w.Restore); n > 0 {
		if !w.InPlace {
			c.trim(m, w.Restore[n-1].Seq)
		}
		h.Trims++ // a load in progress has not seen these events
	}
	for i := range w.Restore {
		o := &w.Restore[i]
		ev := pendingEvent{m, h.Number, w.Kind, w.Schema, format.Entry{Seq: o.Seq, Pos: o.Pos, Time: o.Terms.Time, Bytes: o.Bytes}}
		if w.InPlace {
			m.replace(ev)
		} else {
			c.events = append(c.events, ev)
		}
		c.index.Restored = append(c.index.Restored, format.IndexEntry{Pos: o.Pos, Number: h.Number, Seq: o.Seq, Time: o.Terms.Time, Terms: feedindex.HashesOf(w.Kind, o.Bytes)})
	}
	for i := range w.Events {
		if c.index.Groups != nil {
			break
		}
		back := uint64(len(w.Events) - 1 - i)
		c.index.Added = append(c.index.Added, format.IndexEntry{Pos: h.Pos - back, Number: h.Number, Seq: w.Seq - back,
			Time: w.Events[i].Terms.Time, Terms: feedindex.HashesOf(w.Kind, w.Events[i].Bytes)})
		if w.Seq-back <= w.TrimTo {
			continue
		}
		c.events = append(c.events, pendingEvent{m, h.Number, w.Kind, w.Schema,
			format.Entry{Seq: w.Seq - back, Pos: h.Pos - back, Time: w.Events[i].Terms.Time, Bytes: w.Events[i].Bytes}})
	}
	for _, seq := range w.Drop {
		c.snapshots = append(c.snapshots, pendingSnapshot{m: m, number: h.Number, seq: seq, drop: true})
	}
	for i := range w.Snapshots {
		s := &w.Snapshots[i]
		c.snapshots = append(c.snapshots, pendingSnapshot{m: m, number: h.Number, seq: s.Seq, kind: w.Kind, schema: w.Schema, bytes: s.Bytes})
	}
}

// trim removes a machine's events with seq <= to. It discards the matching events
// in c immediately. The events in the file are removed later, when the group is stored.
func (c *changes) trim(m *machineState, to uint64) {
	if to == 0 {
		return
	}
	m.trimTo = max(m.trimTo, to)
	maps.DeleteFunc(m.replaced, func(seq uint64, _ pendingEvent) bool { return seq <= to })
	c.events = slices.DeleteFunc(c.events, func(ev pendingEvent) bool { return ev.m == m && ev.entry.Seq <= to })
}

// end discards all changes. It keeps their memory for reuse unless it exceeds keptChanges.
func (c *changes) end() {
	if cap(c.events) > keptChanges || cap(c.snapshots) > keptChanges {
		*c = changes{}
		return
	}
	clear(c.events)
	clear(c.snapshots)
	c.events = c.events[:0]
	c.snapshots = c.snapshots[:0]
	c.index.Added = c.index.Added[:0]
	c.index.Restored = c.index.Restored[:0]
	c.index.Groups = nil
}

// keptChanges is the largest number of events, or of snapshots, for which changes.end keeps memory
// for reuse. A checkpoint of a busy file has hundreds of thousands, but runs only every few
// seconds, so that much memory is not worth keeping.
var keptChanges = threshold.New("bolt.keptChanges", 8<<10, 1)
