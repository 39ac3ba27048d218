package savepoint

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/record"
)

// A replay cannot reproduce an event whose Apply is not deterministic. Once an event type is known
// to be like that, the state after each of its events is stored in the same transaction, as a
// snapshot with the tag record.TagNondeterministic. Rebuilds start at the latest snapshot, and
// tagged snapshots are never pruned, so that Apply is not run again. Every release reads this.
//
// What is known about event types lasts until the database is closed, so that the snapshots end
// when the Apply is fixed.

// maxOutcomeBytes limits the size of a write to which further outcomes are added.
const maxOutcomeBytes = 64 << 20

// markUnsteady records that the Apply of t is not deterministic, and reports whether that is news.
func (k *kind) markUnsteady(t *eventType) bool {
	t.again.end()
	k.mutations.unsteady.Store(true)
	if t.again.unsteady.Swap(true) {
		return false
	}
	k.mutations.unsteadyTypes.Add(1)
	return true
}

// storeOutcome makes sure that the draft's latest record is never replayed. It does not reject the
// write: if the state cannot be stored, the event is stored without it.
func (d *draft) storeOutcome() {
	k, s := d.m.kind, &d.state
	if k.undecodable(d.value()) != nil {
		return
	}
	enc, err := k.encode(d.value())
	if err != nil || len(enc) > d.db.opt.MaxState {
		return
	}
	s.setEncoded(len(d.made.records), enc)
	if !k.strategy.keepsEvents() || !d.makeRoomForOutcome(len(enc)) { // SnapshotOnly stores it anyway.
		return
	}
	d.ensureBase()
	if err := d.snapshot(record.TagNondeterministic, tagsFor(record.TagNondeterministic)); err != nil {
		d.db.log.Warn("the state after a nondeterministic event was not stored", "kind", k.name, "id", d.m.id, "error", err)
	}
}

// makeRoomForOutcome reports whether a state of the given size fits into the write. In a write that
// grows too large, each outcome replaces the one before it, so that the final state is preserved.
func (d *draft) makeRoomForOutcome(size int) bool {
	limits, most := d.db.eng.Limits(), int64(maxOutcomeBytes)
	if limits.MaxStep > 0 {
		most = min(most, int64(limits.MaxStep)/2)
	}
	fits := func(bytes int64) bool {
		items := len(d.made.events) + len(d.snaps.made)
		return d.made.size+int64(size) <= bytes && (limits.MaxItems == 0 || items+2 < limits.MaxItems)
	}
	if n := len(d.snaps.made); n > 0 && d.snaps.made[n-1].Seq > d.m.seq &&
		(!fits(most) || limits.MaxItems > 0 && n > limits.MaxItems/8) {
		last := d.snaps.made[n-1]
		d.snaps.made, d.made.size = d.snaps.made[:n-1], d.made.size-int64(len(last.Bytes))
		d.h.Snapshot = d.m.h.Snapshot
		if d.m.snaps != nil {
			d.m.snaps = d.m.snaps.Without(last.Seq)
		}
	}
	if limits.MaxStep > 0 {
		return fits(int64(limits.MaxStep) / 4 * 3)
	}
	return fits(1 << 62)
}

// rescue protects the events that a machine in memory took before their type was known to be
// nondeterministic: a rejected write no longer replays them, and the next write stores the state.
func (m *machine) rescue() {
	k := m.kind
	known := uint8(k.mutations.unsteadyTypes.Load())
	if m.rescued == known || m.live == nil {
		return
	}
	m.rescued = known
	if !m.written || m.seq == m.h.Snapshot || k.undecodable(k.value(m.live)) != nil {
		return
	}
	if enc := encodeOrNil(k, m.live); enc != nil {
		m.encoded = encodedState{state: enc, seq: m.seq}
		m.leans = record.TagNondeterministic
	}
}

// tagsFor returns the tags of a snapshot that a write stores for a reason.
func tagsFor(reason string) []string {
	if reason == record.TagNondeterministic {
		return []string{reason}
	}
	return nil
}

// isOutcome reports whether a snapshot with these tags holds a state that no replay reproduces.
func isOutcome(tags []string) bool { return slices.Contains(tags, record.TagNondeterministic) }

// outcomes lets a replay of many records use the stored outcomes of a machine.
type outcomes struct {
	log    storedLog
	seqs   []uint64
	listed uint64 // the seq of the machine when seqs was read
}

// apply is like r.apply, but takes the state after the record from its outcome if it has one.
func (o *outcomes) apply(ctx context.Context, r *replay, seq uint64, env *record.Envelope) error {
	if seq > o.listed {
		o.seqs = o.seqs[:0]
		head, err := o.log.Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
			if e.Err == nil && isOutcome(e.Snapshot.Tags) {
				o.seqs = append(o.seqs, e.Seq)
			}
			return nil
		})
		if err != nil {
			return wrapEngineError(r.kind, r.id, err)
		}
		o.listed = max(seq, head.Seq)
	}
	if _, found := slices.BinarySearch(o.seqs, seq); found {
		s, err := o.log.Snapshot(ctx, seq)
		if err != nil {
			return wrapEngineError(r.kind, r.id, err)
		}
		if s != nil {
			return r.start(s)
		}
	}
	return r.apply(seq, env)
}
