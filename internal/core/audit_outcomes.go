package core

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A replay cannot reproduce an event whose Apply is not deterministic. Once an event type is known
// to be nondeterministic, the state after each of its events is stored in the same transaction.
// That state is called the event's outcome, and is stored as a snapshot with the tag
// record.TagNondeterministic. Rebuilds start at the latest snapshot, and tagged snapshots are never
// pruned, so that Apply is never run again for the event. Outcomes are ordinary snapshots, so every
// release can read them.
//
// Which event types are nondeterministic is remembered only until the database is closed. Once the
// Apply is fixed, no more outcomes are stored.
//
// Store.At, undo, Fork, export and import use the outcomes too. Verify still reports the events.
// Redact carries its change into them. Only Store.Rebuild runs Apply again. Under SnapshotOnly
// nothing is reported, because only events from Go that are still in memory are ever replayed. They
// are protected in the same way. A recorded event needs no outcome to be read, but gets one so that a
// rehearsal can tell nondeterminism from a changed rule.

// maxOutcomeBytes limits how large a write grows by storing a snapshot after each nondeterministic
// event. Above this size, each new snapshot replaces the previous one; see makeRoomForOutcome.
const maxOutcomeBytes = 64 << 20

// storeOutcome adds a snapshot of the state after the draft's latest record, a nondeterministic
// event, so that the event never has to be replayed. It never rejects the write: if the state
// cannot be stored, the event is stored without it. before is the result of stateBefore.
func (d *Draft) storeOutcome(before []byte) {
	k := d.Machine.Kind
	if k.CheckDecodable(d.Value()) != nil {
		return
	}
	d.Machine.CheckSkipped() // Later replays start from the encoding.
	enc, err := k.Encode(d.Value())
	if err != nil || len(enc) > d.DB.Options.MaxState {
		return
	}
	d.SetEncoded(enc)
	if !savepoint.KeepsEvents(k.Strategy) { // SnapshotOnly stores it anyway.
		return
	}
	if !d.makeRoomForOutcome(len(enc)) {
		return
	}
	d.ensureBase()
	d.snaps.outcome = &record.Outcome{Events: k.NondeterministicEvents()}
	defer func() { d.snaps.outcome = nil }()
	if before != nil {
		d.snaps.outcome.Before, _ = SumState(k, before) // The digest is optional.
	}
	if err := d.Snapshot(record.TagNondeterministic, tagsFor(record.TagNondeterministic)); err != nil {
		d.DB.Log.Warn("cannot take a snapshot after a nondeterministic event: only the event is stored, so a replay may produce a different state",
			"kind", k.Name, "id", d.Machine.ID, "error", err)
	}
}

// storedOutcome returns the Outcome of the stored snapshot at the draft's seq, for a snapshot that
// replaces it for the given reason. It returns nil if that snapshot is missing or corrupt.
func (d *Draft) storedOutcome(ctx context.Context, reason string) (*record.Outcome, error) {
	if err := d.Machine.AwaitQueued(ctx); err != nil {
		return nil, err
	}
	old, err := d.DB.LogOf(d.Machine.Kind, d.Machine.ID).Snapshot(ctx, d.Seq)
	if errors.Is(err, savepoint.ErrUnavailable) {
		return nil, err
	}
	if old == nil { // A corrupt one must be replaceable.
		return nil, nil
	}
	if reason == record.Rebuilt { // The earlier state may have changed too.
		old.Outcome.Before = record.StateSum{}
	}
	return &old.Outcome, nil
}

// outcome returns the Outcome of a snapshot with the given tags that the draft is adding.
func (d *Draft) outcome(tags []string) record.Outcome {
	switch {
	case d.snaps.outcome != nil:
		return *d.snaps.outcome
	case d.Machine.dependsOn == record.TagNondeterministic && IsOutcome(tags): // See Machine.rescue.
		return record.Outcome{Events: d.Machine.Kind.NondeterministicEvents()}
	}
	return record.Outcome{}
}

// makeRoomForOutcome reports whether the write has room for the snapshot after a nondeterministic
// event, whose state has size bytes. If the write is getting too large, it first removes the
// previous snapshot from the write. Each snapshot then replaces the one before it, so that at least
// the final state is stored.
func (d *Draft) makeRoomForOutcome(size int) bool {
	limits := d.DB.Engine.Limits()
	most := int64(maxOutcomeBytes)
	if limits.MaxStep > 0 {
		most = min(most, int64(limits.MaxStep)/2)
	}
	fits := func(bytes int64) bool {
		items := len(d.made.events) + len(d.snaps.made)
		itemsFit := limits.MaxItems == 0 || items+2 < limits.MaxItems
		bytesFit := d.made.size+int64(size) <= bytes
		return itemsFit && bytesFit
	}
	n := len(d.snaps.made)
	hasPrevious := n > 0 && d.snaps.made[n-1].Seq > d.Machine.Seq // after one of the draft's own records
	tooMany := limits.MaxItems > 0 && n > limits.MaxItems/8
	if hasPrevious && (tooMany || !fits(most)) {
		last := d.snaps.made[n-1]
		d.snaps.made = d.snaps.made[:n-1]
		d.made.size -= int64(len(last.Bytes))
		d.Head.Snapshot = d.Machine.Head.Snapshot
		if d.Machine.snaps != nil {
			d.Machine.snaps = d.Machine.snaps.Without(last.Seq)
		}
	}
	if limits.MaxStep > 0 {
		return fits(int64(limits.MaxStep) / 4 * 3)
	}
	return fits(1 << 62)
}

// rescue protects a cached machine after an event type has been found to be nondeterministic. The
// machine may already have applied such events without storing the states after them. rescue
// encodes the live state, so that a rejected write does not replay those events, and makes the next
// write store a snapshot.
func (m *Machine) rescue() {
	k := m.Kind
	known := uint8(k.determinism.types.Load())
	if m.rescued == known || m.Live == nil {
		return
	}
	m.rescued = known
	if !m.written || m.Seq == m.Head.Snapshot || k.CheckDecodable(k.Value(m.Live)) != nil {
		return
	}
	if enc := k.EncodeOrNil(m.Live); enc != nil {
		m.encoded = encodedState{state: enc, seq: m.Seq}
		m.dependsOn = record.TagNondeterministic
	}
}

// tagsFor returns the tags for a snapshot that a write stores for the given reason. Only the
// snapshot after a nondeterministic event gets a tag, which keeps it from being pruned.
func tagsFor(reason string) []string {
	if reason == record.TagNondeterministic {
		return []string{reason}
	}
	return nil
}

// IsOutcome reports whether a snapshot with these tags holds the state after a nondeterministic
// event, which a replay cannot reproduce.
func IsOutcome(tags []string) bool { return slices.Contains(tags, record.TagNondeterministic) }

// Outcomes finds the snapshots that were stored after a machine's nondeterministic events. A replay
// that passes such an event uses the snapshot instead of applying the event again.
type Outcomes struct {
	log    StoredLog
	seqs   []uint64
	listed uint64 // the seq of the machine when seqs was read
}

// Outcomes returns the outcomes that are stored in the log.
func (l StoredLog) Outcomes() *Outcomes { return &Outcomes{log: l} }

// Apply is like [Replay.Apply], but if record seq is a nondeterministic event with a stored
// snapshot, it takes the state from that snapshot.
func (o *Outcomes) Apply(ctx context.Context, r *Replay, seq uint64, env *record.Envelope) error {
	if seq > o.listed {
		o.seqs = o.seqs[:0]
		head, err := o.log.Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
			if e.Err == nil && IsOutcome(e.Snapshot.Tags) {
				o.seqs = append(o.seqs, e.Seq)
			}
			return nil
		})
		if err != nil {
			return WrapEngineError(r.kind, r.id, err)
		}
		o.listed = max(seq, head.Seq)
	}
	if _, found := slices.BinarySearch(o.seqs, seq); found {
		s, err := o.log.Snapshot(ctx, seq)
		if err != nil {
			return WrapEngineError(r.kind, r.id, err)
		}
		if s != nil {
			return r.Start(s)
		}
	}
	return r.Apply(seq, env)
}
