package read

import (
	"cmp"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// journalView gives a load access to a machine's writes in the memtable. Below, "the writes" are
// those that the load's transaction does not yet see in the buckets. The buckets contain the
// machine up to the seq at which the first of the writes starts, so the load delivers:
//
//	head       the head of the latest write
//	snapshots  the file's snapshots that no write drops or replaces, and the writes' snapshots
//	events     the file's events up to that seq, then the writes' events
//
// Only writes that have something to deliver are read. The cost of a load thus depends on what it
// delivers, not on how many writes the machine has.
type journalView struct {
	held   []memtable.Held    // oldest first
	newer  []memtable.Held    // the part of held with writes that the transaction does not see
	last   layout.Head        // after the latest write
	end    uint64             // last seq of the machine in the file
	snaps  []memtableSnapshot // in delivery order: those to deliver, and those that hide a snapshot in the file
	next   int                // index in snaps of the next one to deliver
	latest bool               // deliver the latest item first
	events bool               // the events of the writes have been delivered

	latestAt uint64 // seq after the latest snapshot of the writes, if only the latest is wanted

	// Buffers that are reused.
	write format.StepWrite // the write being read
	page  []int32          // writes to deliver, latest first
	head  []byte           // the latest write without its lists
	item  []byte           // a copy of what is delivered
}

// memtableSnapshot is a snapshot that a write stores or drops.
type memtableSnapshot struct {
	seq  uint64
	b    []byte // in the memtable
	skip bool   // it is dropped, or not wanted
}

// pin holds the machine's writes in the memtable, so that a checkpoint cannot free their memory. A
// load calls pin before its first transaction, and calls reset when it ends.
func (v *journalView) pin(t *memtable.Table, machine string) { v.held = t.Hold(machine, v.held[:0]) }

// reset releases the writes, and returns an empty view that reuses the buffers of v.
func (v *journalView) reset() journalView {
	w := &v.write // the buffers must not keep references into the memtable
	w.Parse(nil)
	clear(w.Events[:cap(w.Events)])
	clear(w.Snaps[:cap(w.Snaps)])
	clear(v.snaps[:cap(v.snaps)])
	for i := range v.held {
		v.held[i].Release()
	}
	clear(v.held)
	if cap(w.Events) > 1024 || cap(v.snaps) > 1024 || cap(v.item) > layout.MaxKept || cap(v.head) > layout.MaxKept {
		return journalView{}
	}
	return journalView{held: v.held[:0], snaps: v.snaps[:0], write: *w, page: v.page[:0], head: v.head[:0], item: v.item[:0]}
}

// begin selects the pinned writes that are not yet checkpointed as of tx (R10). If only the latest
// snapshot is wanted and one of those writes stores a snapshot, begin advances want.After to that
// snapshot's seq.
func (v *journalView) begin(tx *buckets.Tx, want *engine.LoadRange) error {
	v.newer = nil
	v.snaps = v.snaps[:0]
	v.next = 0
	v.events = false
	v.latestAt = 0
	v.latest = want.Newest
	if len(v.held) == 0 {
		return nil
	}
	checkpointed, _, err := layout.ParseJournalState(tx)
	if err != nil {
		return err
	}
	for i := range v.held {
		hasNewer := v.held[i].RestrictToAfter(checkpointed)
		if hasNewer && v.newer == nil {
			v.newer = v.held[i:]
		}
	}
	if len(v.newer) == 0 {
		return nil
	}
	v.end, _ = format.PeekSeqs(v.newer[0].First())
	top := &v.newer[len(v.newer)-1]
	v.head = format.AppendHead(v.head[:0], top.Latest())
	if err := v.write.Parse(v.head); err != nil {
		return err
	}
	v.last = layout.HeadOfWrite(&v.write)
	if want.Snapshot == engine.NoSnapshot {
		return nil
	}
	return v.collectSnapshots(want)
}

// collectSnapshots fills v.snaps with the snapshots that the writes store or drop. It goes backward
// from the latest write, so that the latest change to each snapshot wins. If only the latest
// snapshot is wanted, it stops as soon as no older write can have a later snapshot than the one
// already found.
func (v *journalView) collectSnapshots(want *engine.LoadRange) error {
	only := want.Snapshot == engine.NewestSnapshot
	var found bool
	var latest uint64
	w := &v.write
search:
	for g := range v.newer {
		h := &v.newer[len(v.newer)-1-g]
		for i := h.LatestWithSnapshots(); h.Has(i); i = h.PreviousWithSnapshots(i) {
			if err := w.Parse(h.Bytes(i)); err != nil {
				return err
			}
			for k := range w.Snaps {
				s := &w.Snaps[len(w.Snaps)-1-k]
				skip := s.Seq > want.SnapshotTo
				added := v.addSnapshotOnce(memtableSnapshot{seq: s.Seq, b: s.Bytes, skip: skip})
				if added && !skip {
					found = true
					latest = max(latest, s.Seq)
				}
			}
			for _, seq := range w.Drop {
				v.addSnapshotOnce(memtableSnapshot{seq: seq, skip: true})
			}
			if only && found && latest >= w.Expect {
				break search
			}
		}
	}
	if only && found {
		for i := range v.snaps {
			if v.snaps[i].seq != latest {
				v.snaps[i].skip = true
			}
		}
		want.After = max(want.After, latest)
		v.latestAt = latest + 1
	}
	if !v.latest {
		slices.Reverse(v.snaps)
	}
	return nil
}

// addSnapshotOnce adds s to v.snaps, and reports whether it did so. It does not add s if a newer
// write has already stored or dropped the snapshot at that seq. v.snaps must be sorted latest
// first.
func (v *journalView) addSnapshotOnce(s memtableSnapshot) bool {
	at, known := slices.BinarySearchFunc(v.snaps, s.seq, func(s memtableSnapshot, seq uint64) int { return cmp.Compare(seq, s.seq) })
	if !known {
		v.snaps = slices.Insert(v.snaps, at, s)
	}
	return !known
}

// order compares seqs in the order of delivery.
func (v *journalView) order(a, b uint64) int {
	if v.latest {
		a, b = b, a
	}
	return cmp.Compare(a, b)
}

// hides reports whether a write drops or replaces the file's snapshot at seq.
func (v *journalView) hides(seq uint64) bool {
	_, found := slices.BinarySearchFunc(v.snaps, seq, func(s memtableSnapshot, seq uint64) int { return v.order(s.seq, seq) })
	return found
}

// snapshotsFrom returns the lowest seq at which the load should look for snapshots in the file. It
// is 0, unless only the latest snapshot is wanted and the memtable already has a candidate.
func (v *journalView) snapshotsFrom() uint64 { return v.latestAt }

// skipSnapshots prevents the memtable's snapshots from being delivered. It is called when only the
// latest snapshot is wanted and the file has a newer one.
func (v *journalView) skipSnapshots() { v.next = len(v.snaps) }

// emitSnapshotsBefore emits the memtable's snapshots that come before seq in the order of delivery.
func (v *journalView) emitSnapshotsBefore(seq uint64, emit emitFunc) error {
	for ; v.next < len(v.snaps) && v.order(v.snaps[v.next].seq, seq) < 0; v.next++ {
		if err := v.emitSnapshot(emit); err != nil {
			return err
		}
	}
	return nil
}

// emitSnapshot emits the next snapshot, unless it is skipped.
func (v *journalView) emitSnapshot(emit emitFunc) error {
	s := &v.snaps[v.next]
	if s.skip {
		return nil
	}
	v.item = append(v.item[:0], s.b...)
	return emit(engine.Item{Part: engine.PartSnapshot, Seq: s.seq, Last: s.seq, Bytes: v.item})
}

// emitBeforeEvents emits the memtable's items that must precede the events from the file. These are
// the remaining snapshots and, if the order is latest first, the memtable's events.
func (v *journalView) emitBeforeEvents(want *engine.LoadRange, emit emitFunc) error {
	for ; v.next < len(v.snaps); v.next++ {
		if err := v.emitSnapshot(emit); err != nil {
			return err
		}
	}
	if !v.latest || v.events {
		return nil
	}
	return v.emitEvents(want, emit)
}

// emitRest emits the memtable's items that have not been emitted yet. It is called after all items
// from the file have been delivered.
func (v *journalView) emitRest(want *engine.LoadRange, emit emitFunc) error {
	if err := v.emitBeforeEvents(want, emit); err != nil || v.events {
		return err
	}
	return v.emitEvents(want, emit)
}

// emitEvents emits the wanted events of all writes.
func (v *journalView) emitEvents(want *engine.LoadRange, emit emitFunc) error {
	v.events = true
	if !want.Events {
		return nil
	}
	for i := range v.newer {
		deliver := v.emitUp
		if v.latest {
			i = len(v.newer) - 1 - i
			deliver = v.emitDown
		}
		if err := deliver(&v.newer[i], want, emit); err != nil {
			return err
		}
	}
	return nil
}

// emitDown emits the wanted events of a generation, latest first.
func (v *journalView) emitDown(h *memtable.Held, want *engine.LoadRange, emit emitFunc) error {
	for i := h.UpTo(want.To); h.Has(i); i = h.Previous(i) {
		if err := v.emitWrite(h.Bytes(i), want, emit); err != nil {
			return err
		}
		if v.write.Expect <= want.After {
			return nil
		}
	}
	return nil
}

// seqsPerRound is the number of seqs for which emitUp collects writes at a time. A machine's writes
// are linked only backward, so emitUp must collect them before it can emit them oldest first. The
// limit avoids collecting all of them for a caller that stops early.
var seqsPerRound = threshold.New[uint64]("bolt.seqsPerRound", 256, 1)

// emitUp emits the wanted events of a generation, oldest first.
func (v *journalView) emitUp(h *memtable.Held, want *engine.LoadRange, emit emitFunc) error {
	after, _ := format.PeekSeqs(h.First())
	_, last := format.PeekSeqs(h.Latest())
	after = max(after, want.After)
	for after < min(last, want.To) {
		v.page = v.page[:0]
		to := min(want.To, after+seqsPerRound)
		for i := h.UpTo(to); h.Has(i); i = h.Previous(i) {
			if _, seq := format.PeekSeqs(h.Bytes(i)); seq <= after {
				break
			}
			v.page = append(v.page, i)
		}
		if len(v.page) == 0 {
			return errWritesNotConsecutive
		}
		for _, i := range slices.Backward(v.page) {
			if err := v.emitWrite(h.Bytes(i), want, emit); err != nil {
				return err
			}
		}
		after = v.write.Seq
	}
	return nil
}

var errWritesNotConsecutive = errors.New("a machine's writes in the journal are not consecutive")

// emitWrite reads a write and emits its wanted events.
func (v *journalView) emitWrite(b []byte, want *engine.LoadRange, emit emitFunc) error {
	w := &v.write
	if err := w.Parse(b); err != nil {
		return err
	}
	for k := range w.Events {
		if v.latest {
			k = len(w.Events) - 1 - k
		}
		back := uint64(len(w.Events) - 1 - k)
		seq := w.Seq - back
		if seq <= want.After || seq > want.To {
			continue
		}
		v.item = append(v.item[:0], w.Events[k].Bytes...)
		if err := emit(engine.Item{Part: engine.PartEvent, Seq: seq, Last: seq, Pos: w.Pos - back, Bytes: v.item}); err != nil {
			return err
		}
	}
	return nil
}

// hasWrites reports whether the memtable has writes to the machine that are not yet in the buckets.
func (v *journalView) hasWrites() bool { return len(v.newer) > 0 }
