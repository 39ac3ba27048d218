package core

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/snapshots"
)

// draftSnapshots are the snapshots that a draft stores and removes.
type draftSnapshots struct {
	made     []engine.Snapshot
	drop     []uint64         // seqs of stored snapshots to remove
	encoded  []byte           // the state at the draft's seq, if it was encoded for a snapshot
	asStored []byte           // what the snapshot holds instead; see prepareSnapshot
	before   *snapshots.Index // the machine's index before the draft
	current  bool             // a snapshot at the draft's seq is in made
	outgoing bool             // StoreOutgoingState has added a snapshot
	optional bool             // the policy's snapshot is skipped if the state violates Kind.Normalized
	based    bool             // the base of a new log is in made
	saved    bool             // the snapshot replaces a base that stands for a revision
	removed  record.Removal   // of the base that the snapshot replaces
	revised  bool             // the draft has a Save under Versioned
	because  string           // the Because of the last unstored record, for the snapshot in its place

	step    *stepUsage      // of the draft's transaction, or nil
	outcome *record.Outcome // set while the snapshot that it belongs to is added
}

// CanSnapshot reports whether the live state may be stored as a snapshot of the draft's latest
// record. It may not if that record belongs to another version, which could not read the snapshot.
func (d *Draft) CanSnapshot() bool { return d.Machine.Kind.CanSnapshot(&d.Head) }

// CanSnapshot is like [Draft.CanSnapshot], for a machine with the head h.
func (k *Kind) CanSnapshot(h *record.Head) bool {
	return h.Version <= k.PackedVersion && !k.Upcasts(h.Version)
}

// ReplaceSnapshot is like [Draft.Snapshot], but the record may already have a snapshot. The new
// snapshot keeps the tags and the Outcome of the old one. If the old one represented a revision, so
// does the new one.
func (d *Draft) ReplaceSnapshot(ctx context.Context, reason string, tags []string) error {
	d.Machine.closedAt = 0 // Shutdown may remove only its own snapshot.
	if d.Head.Snapshot == d.Seq {
		if err := d.loadSnapshotIndex(ctx); err != nil {
			return err
		}
		if i, found := d.Machine.snaps.Find(d.Seq); found {
			old := &d.Machine.snaps.All[i]
			tags = slices.Sorted(slices.Values(slices.Concat(tags, old.Tags)))
			tags = slices.Compact(tags)
			d.snaps.saved = old.Saved
			d.snaps.removed = old.Removed
			if IsOutcome(old.Tags) {
				outcome, err := d.storedOutcome(ctx, reason)
				if err != nil {
					return err
				}
				d.snaps.outcome = outcome
				defer func() { d.snaps.outcome = nil }()
			}
		}
	}
	return d.Snapshot(reason, tags)
}

// Snapshot adds a snapshot of the state at the draft's seq to the write. If the kind stores
// records, it skips a state whose encoding would fail to decode. An earlier release may have
// accepted such a state, and it can still be rebuilt from the records.
func (d *Draft) Snapshot(reason string, tags []string) error {
	if d.badNow != nil {
		return d.badNow
	}
	if d.snaps.asStored != nil {
		d.StateSnapshot(d.Head.Version, d.snaps.asStored, reason, tags)
		return nil
	}
	if k := d.Machine.Kind; savepoint.KeepsEvents(k.Strategy) && k.CheckDecodable(d.Value()) != nil {
		return nil
	}
	if err := d.EncodeState(); err != nil {
		return err
	}
	if d.snaps.because != "" {
		reason = d.snaps.because
	}
	d.StateSnapshot(d.Machine.Kind.PackedVersion, d.snaps.encoded, reason, tags)
	return nil
}

// OwnSnapshot is like Snapshot, but the caller's Because never replaces the reason.
func (d *Draft) OwnSnapshot(reason string) error {
	d.snaps.because = ""
	return d.Snapshot(reason, nil)
}

// EncodeState encodes the state at the draft's seq, if it has not done so yet, and sets the state's
// digest in the head.
func (d *Draft) EncodeState() (err error) {
	if d.snaps.encoded != nil {
		return nil
	}
	m := d.Machine
	var enc []byte
	switch {
	case d.state.encodedUpTo > 0 && d.state.encodedUpTo == len(d.made.records):
		enc = d.state.encoded
	case d.Seq == m.Seq && m.encoded.current(d.Seq):
		enc = m.encoded.state
	default:
		if enc, err = EncodeProven(d.DB, m, d, nil); err != nil {
			return err
		}
	}
	if d.state.grows && !d.Head.Deleted { // An existing state can always be stored.
		if err := d.CheckStateSize(enc); err != nil {
			return err
		}
	}
	if err := d.SumHead(enc); err != nil {
		return err
	}
	d.snaps.encoded = enc
	return nil
}

// Encoded is like EncodeState, and also returns the encoding.
func (d *Draft) Encoded() ([]byte, error) {
	err := d.EncodeState()
	d.exclusive = false
	d.Machine.exclusive = false
	return d.snaps.encoded, err
}

// StateSnapshot adds a snapshot at the draft's seq. enc is the state, encoded in the given version
// of the kind.
func (d *Draft) StateSnapshot(version uint64, enc []byte, reason string, tags []string) {
	k := d.Machine.Kind
	d.snaps.current = true
	d.Head.Snapshot = d.Seq
	d.Head.SnapshotTime = d.Now
	if !savepoint.KeepsEvents(k.Strategy) {
		// Records from an earlier strategy are no longer needed.
		d.Head.Base = d.Seq
		d.Head.Bytes = 0
	}
	s := NewSnapshot(d.Machine, d.Seq, version, &d.Head, enc)
	s.Time = d.Now
	s.Reason = reason
	s.Tags = tags
	s.Keys = d.keysAfter()
	s.Saved = d.snaps.saved
	s.Outcome = d.outcome(tags)
	s.Newer = d.Newer
	s.SetRecorded(d.recorded)
	if d.snaps.asStored != nil {
		s.Shape = 0
		if d.Head.StateSeq == d.Seq {
			s.Shape = d.Head.State.Shape
		}
	}
	// The snapshot is pinned if the log was compacted up to here.
	s.Pinned = savepoint.KeepsEvents(k.Strategy) && d.Seq == d.Head.Base
	if s.Pinned {
		s.Removed = d.snaps.removed
	}
	d.AddSnapshot(s)
}

// NewSnapshot returns a snapshot of the state at record seq, where the machine's head is h.
func NewSnapshot(m *Machine, seq, version uint64, h *record.Head, enc []byte) *record.Snapshot {
	s := &record.Snapshot{
		Kind:         m.Kind.StoredName,
		ID:           m.ID,
		Seq:          seq,
		Version:      version,
		Phase:        h.Phase,
		Created:      h.Created,
		Updated:      h.Updated,
		Deleted:      h.Deleted,
		Digest:       h.Digest,
		Bytes:        h.Bytes,
		Revision:     h.Revision,
		RevisionName: h.RevisionName,
		Mark:         h.Mark,
		Life:         h.Life,
		Timing:       h.Timing,
		State:        enc,
	}
	if version == m.Kind.PackedVersion {
		s.Shape = m.Kind.Shape
	}
	return s
}

// AddSnapshot adds an encoded snapshot to the write and to the machine's index, if
// that is loaded.
func (d *Draft) AddSnapshot(s *record.Snapshot) {
	// A recomputed snapshot, as from Store.Rebuild, may follow a different state.
	if d.snaps.outcome == nil {
		s.Outcome.Before = record.StateSum{}
	}
	b := s.Append(make([]byte, 0, len(s.State)+256), d.Machine.Key)
	d.snaps.made = append(d.snaps.made, engine.Snapshot{Seq: s.Seq, Bytes: b})
	d.made.size += int64(len(b))
	if d.Machine.snaps != nil {
		d.Machine.snaps = d.Machine.snaps.With(snapshots.EntryOf(s))
	}
}

// RelabelSnapshot stores s again after its reason or its tags have changed. Unlike AddSnapshot, it
// leaves the Outcome as it is.
func (d *Draft) RelabelSnapshot(s *record.Snapshot) {
	d.Machine.closedAt = 0 // Shutdown may remove only its own snapshot.
	d.snaps.outcome = &s.Outcome
	d.AddSnapshot(s)
	d.snaps.outcome = nil
}

// DropSnapshots makes the write remove stored snapshots. It updates neither the machine's index nor
// the head.
func (d *Draft) DropSnapshots(seqs ...uint64) { d.snaps.drop = append(d.snaps.drop, seqs...) }

// SetLatestSnapshot makes the head refer to an earlier snapshot, after the later ones were dropped.
func (d *Draft) SetLatestSnapshot(seq uint64) { d.Head.Snapshot = seq }

// ensureBase adds the base snapshot to the first write of a new machine. The base holds the state
// before the first record and is never pruned, so a later change to the application's Kind.New does
// not change the machine's history.
func (d *Draft) ensureBase() {
	m := d.Machine
	if hasBase := m.Seq > 0 || d.snaps.based; hasBase {
		return
	}
	if !savepoint.KeepsEvents(m.Kind.Strategy) || len(d.made.events) == 0 {
		return
	}
	d.BeginLog()
	d.AddInitial(m.Kind.PackedVersion, m.Head.Phase, d.Now, m.encoded.state)
}

// BeginLog declares that the machine has no snapshots yet, and that the caller adds its base.
func (d *Draft) BeginLog() {
	d.Machine.snaps = &snapshots.Index{}
	d.snaps.based = true
}

// AddInitial adds the snapshot at seq 0, which holds the machine's state before its first record.
func (d *Draft) AddInitial(version uint64, phase string, created int64, state []byte) {
	h := record.Head{Phase: phase, Created: created, Updated: created}
	s := NewSnapshot(d.Machine, 0, version, &h, state)
	s.Time = created
	s.Reason = record.SnapshotBase
	s.Pinned = true
	d.AddSnapshot(s)
}

// SkipPolicySnapshot completes the draft as if its latest record had a snapshot.
func (d *Draft) SkipPolicySnapshot() { d.snaps.current = true }

// prune removes the snapshots that the policy does not keep.
func (d *Draft) prune(ctx context.Context) error {
	m := d.Machine
	k := m.Kind
	if err := d.loadSnapshotIndex(ctx); err != nil {
		return err
	}
	base := d.Head.Base
	if !savepoint.KeepsEvents(k.Strategy) {
		base = engine.All // no records need the base, so it is a snapshot like the others
	}
	policy := snapshots.Policy{Newest: k.policy.Keep, Spread: k.spread, MaxAge: k.policy.MaxAge}
	drop := m.snaps.Prune(policy, base, d.Now)
	// What does not fit is dropped with later snapshots.
	if most := d.DB.Engine.Limits().MaxItems; most > 0 {
		room := most - 1 - len(d.made.events) - len(d.snaps.made) - len(d.snaps.drop) - len(m.damaged)
		if len(drop) > room {
			drop = drop[:max(0, room)]
		}
	}
	if len(drop) > 0 {
		// An engine would keep a snapshot that the same write both stores and removes.
		d.snaps.made = slices.DeleteFunc(d.snaps.made, func(s engine.Snapshot) bool {
			return slices.Contains(drop, s.Seq)
		})
		d.DropSnapshots(drop...)
		m.snaps = m.snaps.Without(drop...)
	}
	return nil
}

// loadSnapshotIndex loads the machine's snapshot index if necessary, and adds the snapshots that
// the draft has created.
func (d *Draft) loadSnapshotIndex(ctx context.Context) error {
	m := d.Machine
	if m.snaps != nil {
		return nil
	}
	if m.unindexed { // The engine does not have them yet.
		if err := m.AwaitQueued(ctx); err != nil {
			return err
		}
		m.unindexed = false
	}
	x := &snapshots.Index{}
	if m.Seq > 0 {
		want := machinelog.Snapshots(engine.All).DespiteHead() // A recovery replaces a corrupt head.
		add := func(e *machinelog.Entry) error {
			// A corrupt snapshot is never pruned, so that it can be examined.
			known := snapshots.Entry{Seq: e.Seq, Pinned: true}
			if e.Err == nil {
				known = snapshots.EntryOf(e.Snapshot)
			}
			x.All = append(x.All, known)
			return nil
		}
		log := d.DB.LogOf(m.Kind, m.ID)
		err := log.RetryPruned(ctx, func() error {
			x.All = nil
			_, err := log.Walk(ctx, want, add)
			return err
		})
		if err != nil {
			return err
		}
	}
	made := d.snaps.made
	if d.first != nil {
		made = slices.Concat(d.first.Snapshots, made)
	}
	for i := range made {
		var s record.Snapshot
		if err := s.Parse(made[i].Bytes, m.Key); err != nil {
			return err
		}
		x = x.With(snapshots.EntryOf(&s))
	}
	m.snaps = x
	return nil
}

// repairSnapshots recreates the snapshots that a rebuild found to be corrupt, by replaying from
// other data such as an older snapshot. Their tags are lost. It skips snapshots that an older
// version of the kind wrote, and states that cannot be rebuilt.
func (d *Draft) repairSnapshots(ctx context.Context) {
	m := d.Machine
	k := m.Kind
	damaged := m.damaged
	m.damaged = nil
	for _, seq := range damaged {
		r, err := d.DB.ReadState(ctx, k.At(m.ID).After(seq))
		if err != nil || k.Upcasts(r.Head.Version) || k.CheckDecodable(k.Value(r.State)) != nil {
			continue
		}
		enc, err := k.Encode(k.Value(r.State))
		if err != nil {
			continue
		}
		first, _, _ := d.DB.LogOf(k, m.ID).Record(ctx, r.FirstApplied)
		if r.FirstApplied > 0 && k.OtherRules(&first) {
			d.DB.WarnUnconfirmed(k, m.ID, r.LoadedState)
		}
		s := r.Snapshot(m, enc)
		s.Time = d.Now
		s.Reason = record.SnapshotRepaired
		s.Pinned = seq == d.Head.Base
		d.AddSnapshot(s)
	}
}

// ClosingSnapshot adds the snapshot that is due at Close. It replaces one that an earlier round has
// stored, so that the rounds do not displace older snapshots under SnapshotPolicy.Keep.
func (d *Draft) ClosingSnapshot(ctx context.Context) error {
	m := d.Machine
	if err := d.Snapshot(record.SnapshotClose, nil); err != nil || !d.snaps.current {
		return err
	}
	earlier := m.closedAt
	m.closedAt = d.Seq
	if earlier <= d.Head.Base || earlier != m.Head.Snapshot {
		return nil
	}
	if err := d.loadSnapshotIndex(ctx); err != nil {
		return err
	}
	replaceable := slices.ContainsFunc(m.snaps.All, func(e snapshots.Entry) bool {
		return e.Seq == earlier && !e.Pinned && len(e.Tags) == 0
	})
	if replaceable {
		d.DropSnapshots(earlier)
		m.snaps = m.snaps.Without(earlier)
	}
	return nil
}
