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

// storedOutcome returns the Outcome of the stored snapshot at seq, for a snapshot that
// replaces it for the given reason. It returns nil if that snapshot is missing or corrupt.
func (db *DB) storedOutcome(ctx context.Context, m *Machine, seq uint64, reason string) (*record.Outcome, error) {
	if err := m.AwaitQueued(ctx); err != nil {
		return nil, err
	}
	old, err := db.LogOf(m.Kind, m.ID).Snapshot(ctx, seq)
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
	if !m.written || m.Seq == m.Head.Snapshot || k.CheckDecodable(m.value()) != nil {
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
