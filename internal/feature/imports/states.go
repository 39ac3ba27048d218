package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// importState adds a record that holds the full state.
func (d importer) importState(env *record.Envelope) error {
	k, r := d.Machine.Kind, d.r
	st, enc, err := d.stateOf(d.Seq+1, env.Version, env.Payload)
	if err != nil {
		return err
	}
	if err := d.sumKey(record.Replaced, enc); err != nil {
		return err
	}
	if env.Reason == "" { // The record does not come from a database.
		if r.Unknown != nil {
			return r.Unknown
		}
		return d.Replace(record.Saved, enc)
	}
	if d.upgrades(env.Version) {
		d.KeepOlder() // does nothing if the export had that snapshot
	}
	stored := env.Payload
	if !d.verbatim(env.Version) && !record.IsStateTail(stored) && !d.copiesFewerFields(env, enc) {
		env.Payload, env.Assigned = enc, edit.Surviving(env.Assigned, stored, enc)
	}
	env.Revision, env.RevisionName = r.Revision, r.RevisionName
	gap := len(d.Head.Gaps) > 0 && d.Head.Gaps[len(d.Head.Gaps)-1].To == d.Seq
	d.SetLive(st)
	if err := d.add(env, enc); err != nil {
		return err
	}
	d.SetEncoded(enc)
	reason := record.Migrated
	switch {
	case gap: // A replay cannot cross the gap, so a snapshot must follow it.
		reason = record.Restored
	case env.Reason != record.Migrated || k.Strategy == savepoint.EventSourced:
		return nil
	}
	if !d.verbatim(env.Version) {
		return d.Snapshot(reason, nil)
	}
	d.StateSnapshot(env.Version, stored, reason, nil)
	return nil
}

// upgrades reports whether the record, which holds a full state of the given version, ends the
// records of an older version. A rollback needs the snapshot before it. A deleted machine gets no
// migration record, so the record that brings it back counts too.
func (d importer) upgrades(version uint64) bool {
	return version > d.Head.Version && (d.r.Reason == record.Migrated || d.Head.Deleted)
}

// stateOf decodes a state stored by the given version, and also returns its encoding in the current
// version. If the state cannot be decoded but the import can continue (see tolerate), stateOf
// returns the state of a new machine as a placeholder.
func (d importer) stateOf(seq, version uint64, stored []byte) (st any, enc []byte, err error) {
	k := d.Machine.Kind
	up := core.Upcaster{Kind: k, ID: d.Machine.ID}
	if enc, err = up.State(seq, version, stored); err == nil {
		st, err = k.Decode(enc)
	}
	if err == nil {
		enc, err = k.Encode(k.Value(st))
	}
	if err == nil {
		err = d.DB.CheckStateSize(enc)
	}
	if err = d.tolerate(version, err); err == nil && d.r.Unknown != nil {
		if enc, err = k.EncodeInitial(); err == nil {
			st, err = k.Decode(enc)
		}
	}
	return st, enc, err
}

// startFrom sets the initial state of a new machine whose first record has the given version. The
// state is Record.First if that is set. Otherwise it is the result of New, converted back to that
// version.
func (d importer) startFrom(version uint64) error {
	m := d.Machine
	k := m.Kind
	r := d.r
	if d.Seq != 0 {
		return errors.New("only a new machine can be given an initial state")
	}
	first := r.First
	if first == nil && k.Patched != nil { // A game of package keep starts empty in every version.
		first = patch.Empty
	}
	if first == nil { // The record is from an older version, so its base should be too.
		enc, err := k.EncodeInitial()
		if err != nil {
			return err
		}
		up := core.Upcaster{Kind: k, ID: m.ID}
		if first, err = up.Downcast(0, savepoint.UnpackVersion(version), enc); err != nil {
			return nil // Without a Down, the machine starts from New.
		}
	}
	st, enc, err := d.stateOf(0, version, first)
	if err != nil {
		return err
	}
	phase, err := k.PhaseOf(k.Value(st))
	if err != nil {
		return err
	}
	stored := enc
	if d.verbatim(version) {
		stored, phase = first, r.From
	}
	d.SetPhase(phase)
	d.SetBaseState(st, enc, nil)
	if savepoint.KeepsEvents(k.Strategy) {
		d.BeginLog()
		d.AddInitial(version, phase, d.Now, stored)
	}
	return nil
}

// startAt makes the imported snapshot s, at seq, the base of the machine's log. The machine must
// not have any records yet, but earlier snapshots may have been imported.
func (d importer) startAt(seq uint64, s *record.Snapshot) error {
	m, k := d.Machine, d.Machine.Kind
	if m.Seq != d.Head.Base {
		return fmt.Errorf("%w: the machine already has records", savepoint.ErrConflict)
	}
	if s.Version == 0 {
		s.Version = k.PackedVersion
	}
	st, enc, err := d.stateOf(seq, s.Version, s.State)
	if err != nil {
		return err
	}
	if !d.verbatim(s.Version) {
		if err := k.Validate(k.Value(st)); err != nil && !s.Deleted {
			if d.r.Invalid = true; !d.r.History {
				return fmt.Errorf("the state is not valid: %w", err)
			}
		}
		if !record.IsStateTail(s.State) {
			s.State = enc
		}
	}
	if m.Seq == 0 {
		d.BeginLog()
		if first := d.r.Initial; first != nil {
			d.AddInitial(first.Version, first.Phase, s.Created, first.State)
		}
	}
	// A rollback may have left newer fields.
	handedBack := s.Reason == record.Migrated && s.Version < k.PackedVersion && !s.Deleted && !k.Untyped()
	d.StartLogAt(record.Head{
		Deleted:      s.Deleted,
		Version:      s.Version,
		Phase:        s.Phase,
		Created:      s.Created,
		Updated:      s.Updated,
		Base:         seq,
		Snapshot:     seq,
		SnapshotTime: s.Time,
		Revision:     s.Revision,
		RevisionName: s.RevisionName,
		Mark:         s.Mark,
		Life:         s.Life,
		Timing:       s.Timing,
		HandedBack:   handedBack,
	})
	d.SetBaseState(st, enc, s.Keys)
	if err := d.SumHead(enc); err != nil {
		return err
	}
	if err := d.ownPhase(); err != nil {
		return err
	}
	made := core.NewSnapshot(m, seq, s.Version, &d.Head, s.State)
	if d.r.History {
		made.Phase = s.Phase
	}
	made.Time = s.Time
	made.Reason = s.Reason
	made.Tags = s.Tags
	made.Keys = s.Keys
	made.Saved = s.Saved
	made.Pinned = savepoint.KeepsEvents(k.Strategy) && !d.r.Prunable
	d.Backdate(s.Time)
	d.AddSnapshot(made)
	d.SkipPolicySnapshot()
	return nil
}

// importSnapshot stores an imported snapshot of the state after the machine's latest record. If s
// has no State, that state is computed from the machine.
func (d importer) importSnapshot(ctx context.Context, s *record.Snapshot) error {
	m, k := d.Machine, d.Machine.Kind
	d.Backdate(s.Time)
	if s.State == nil && d.r.AfterGap {
		return errors.New("a snapshot after missing records must include its state")
	}
	if s.State == nil && !d.verbatim(d.Head.Version) {
		return d.Snapshot(s.Reason, s.Tags)
	}
	if s.State == nil { // Only the record's own version can compute it.
		if err := m.AwaitQueued(ctx); err != nil {
			return err
		}
		t, err := d.DB.StoredState(ctx, k, m.ID, m.Seq)
		if err != nil {
			return err
		}
		s.Version, s.State = d.Head.Version, core.EncodedStateTail(t)
	}
	s.Version = cmp.Or(s.Version, k.PackedVersion)
	ofRecord := d.verbatim(s.Version) && s.Version == d.Head.Version
	readable := k.ReplaysApply() && s.Version <= k.PackedVersion
	if d.detached() || ofRecord || readable {
		if err := d.continueFrom(ctx, s); err != nil {
			return err
		}
	}
	d.StateSnapshot(s.Version, s.State, s.Reason, s.Tags)
	return nil
}
