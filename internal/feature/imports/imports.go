package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Put imports one record or snapshot that was written by another database or application. See
// [bridge.Record].
func Put(ctx context.Context, db *core.DB, kind, id string, r *bridge.Record) (*core.Ack, error) {
	kinds, err := db.Kinds.Named([]string{kind})
	if err != nil {
		return nil, err
	}
	k := kinds[0]
	core.Attached[firstImport](db).Do(func() { db.Projections.RecordImport(ctx) })
	seed, computed := r.Seed, r.Unknown == nil
	ack, err := putOnce(ctx, db, k, id, r)
	if err != nil && computed && isRejectedMove(r.Unknown) { // Now it is stored without being applied.
		r.Seed = seed
		ack, err = putOnce(ctx, db, k, id, r)
	}
	return ack, err
}

// firstImport is attached to a database, and records the first import since Open.
type firstImport struct{ sync.Once }

func putOnce(ctx context.Context, db *core.DB, k *core.Kind, id string, r *bridge.Record) (*core.Ack, error) {
	ack, err := db.DraftAndQueue(ctx, k.At(id), core.OpAppend, savepoint.DefaultWriteOptions, func(d *core.Draft) error {
		fill := func() error { return importer{d, r}.fill(ctx) }
		if r.History { // Only the latest state of an export must fit, and the caller knows which that is.
			return fill()
		}
		return d.ChangeIfFits(fill)
	})
	if err != nil && (r.Snapshot != nil || r.First != nil) {
		err = errors.Join(err, db.ForgetLive(ctx, k, id)) // A rollback of the draft does not restore the machine's initial state.
	}
	return ack, err
}

// An importer fills a draft with a record from another database.
type importer struct {
	*core.Draft
	r *bridge.Record
}

func (d importer) fill(ctx context.Context) error {
	m := d.Machine
	k := m.Kind
	r := d.r
	if m.Seq != r.After {
		return &savepoint.ConflictError{Kind: k.Name, ID: m.ID, Want: r.After, Have: m.Seq}
	}
	d.Backdate(r.Time)
	d.SetKeySum(r.KeySum)
	d.SetOptions(&savepoint.WriteOptions{Conditions: savepoint.Conditions{Key: r.Key}, Actor: r.Actor, Cause: r.Cause, Correlation: r.Correlation, Tags: r.Tags,
		Origin: savepoint.Origin(r.Origin), Because: r.Because})
	switch {
	case r.Snapshot != nil && r.Seq == r.After:
		return d.importSnapshot(ctx, r.Snapshot)
	case r.Snapshot != nil:
		return d.startAt(r.Seq, r.Snapshot)
	}
	version := cmp.Or(r.Version, k.PackedVersion)
	hasOwnStart := r.First != nil
	if !hasOwnStart && d.Seq == 0 {
		hasOwnStart = k.Upcasts(version) || (k.Patched != nil && d.verbatim(version))
	}
	if hasOwnStart {
		if err := d.startFrom(version); err != nil {
			return err
		}
	}
	switch {
	case r.Seq > d.Seq+1 && r.Name != record.Replaced && !r.AfterGap:
		return fmt.Errorf("record %d follows record %d but does not contain a full state, which is required because the records between them are missing", r.Seq, d.Seq)
	case r.Seq > d.Seq+1:
		d.SkipTo(r.Seq, d.detached()) // One of the missing records may have recreated the machine.
	}
	if d.detached() && r.AfterGap {
		r.Unknown = errNoStateAfterGap
	}
	r.OtherRules = r.History && !k.SameRules(version)
	env := d.Envelope(r.Name)
	env.Version = version
	env.Reason = r.Reason
	env.Mark = r.Mark
	env.Error = r.Error
	env.Report = r.Report
	env.Payload = r.Payload
	env.Joint = r.Joint
	env.Postponed = r.Postponed
	env.KeyActor = r.KeyActor
	env.Assigned = r.Assigned
	env.Separate = env.Separate && r.Separate
	if r.History { // Versions may have different names for the same phase.
		env.From = cmp.Or(r.From, env.From)
	}
	if r.From != "" && r.From != env.From {
		return fmt.Errorf("record %d starts in phase %q, but the machine is in %q: correct the phase or omit it", d.Seq+1, r.From, env.From)
	}
	if err := d.dropComputedSnapshots(ctx, version); err != nil {
		return err
	}
	if err := d.importRecord(&env); err != nil {
		return err
	}
	if r.To != "" && r.To != d.Head.Phase && r.To != env.To {
		return d.reject(d.Seq, fmt.Errorf("record %d should end in phase %q, but applying it results in %q: correct the phase or omit it", d.Seq, r.To, d.Head.Phase))
	}
	if !d.verbatim(version) || d.HasSnapshot() {
		return nil
	}
	switch {
	case savepoint.KeepsEvents(k.Strategy):
		d.SkipPolicySnapshot() // It would have this version.
	case r.Name == record.Replaced:
		d.StateSnapshot(version, env.Payload, record.SnapshotEveryWrite, nil)
	case !d.CanSnapshot():
		return fmt.Errorf("%w: a kind with the SnapshotOnly strategy cannot store an event of version %s: convert it to version %s", savepoint.ErrUnsupported, savepoint.UnpackVersion(version), k.Version)
	}
	return nil
}

// verbatim reports whether imported data of the given version of the kind must be stored unchanged.
// Converting it to the current version would make it unreadable for the older release after a
// rollback.
func (d importer) verbatim(version uint64) bool {
	k := d.Machine.Kind
	historyOfOtherVersion := d.r.History && version != k.PackedVersion
	return k.Upcasts(version) || historyOfOtherVersion || d.detached()
}

// detached reports whether the record or snapshot follows missing records or a rejected move, and so
// cannot be derived from the state in memory.
func (d importer) detached() bool {
	return (d.r.AfterGap || isRejectedMove(d.r.Unknown)) && d.r.Name != record.Replaced
}

var errNoStateAfterGap = errors.New("the machine cannot be replayed: some of its records are missing, and no state follows them")

func (d importer) importRecord(env *record.Envelope) error {
	k, r := d.Machine.Kind, d.r
	thirdVersion := env.Version != k.PackedVersion && env.Version != d.Head.Version // neither the kind's nor the machine's
	switch {
	case r.Name == record.Replaced:
		return d.importState(env)
	case d.Head.Deleted && !(r.History && r.Name == record.Deleted):
		return fmt.Errorf("%w: after a deletion, the next record must contain a full state", savepoint.ErrDeleted)
	case r.Unknown != nil && !d.verbatim(env.Version):
		return r.Unknown
	case r.Name == record.Deleted, r.Name == record.Marked:
		return d.add(env)
	case d.verbatim(env.Version), k.Untyped() && d.r.History && k.Upcasts(d.Head.Version): // A minor version may have no migration.
		return d.importOther(env)
	case d.Seq > 0 && (k.Upcasts(d.Head.Version) || thirdVersion):
		return fmt.Errorf("%w: the machine is at version %s: migrate it to the kind's current version before importing this event", savepoint.ErrConflict, savepoint.UnpackVersion(d.Head.Version))
	}
	return d.importEvent(env)
}

// add adds any imported record except an event of the current version, for which see importEvent.
// Normally the record's phase is computed from the state. If the current version may have a
// different name for the phase, add keeps the imported name.
func (d importer) add(env *record.Envelope) error {
	r := d.r
	d.Follow(env)
	hasPhase := r.History || r.To != ""
	asWritten := d.verbatim(env.Version) && hasPhase
	if !asWritten && r.History {
		asWritten = env.Reason == record.Migrated || env.Name != record.Replaced || d.Machine.Kind.Untyped()
	}
	tail := record.IsStateTail(env.Payload)
	if !asWritten && !tail {
		return d.AddRecord(env, false)
	}
	if !tail && !d.detached() {
		if err := d.SumRecord(env); err != nil {
			return err
		}
	}
	env.To = r.To
	if err := d.EncodeRecord(env); err != nil {
		return err
	}
	if r.Unknown != nil { // The record must never be replayed onto the state in memory.
		d.SkipInReplays()
	}
	return d.ownPhase()
}

// ownPhase recomputes the phase in the draft's head with Kind.Phase, if the head belongs to the
// current version. The imported name of the phase cannot be trusted: a record that rolled the
// machine back from a newer version may still carry that version's name for the phase. In a new
// file, Register would reject that unknown name. It would also do so for an older version that
// needs no migration.
func (d importer) ownPhase() error {
	k, version := d.Machine.Kind, d.Head.Version
	mayBeRollback := d.r.Reason == record.Migrated || d.r.Name == record.Marked || d.r.Snapshot != nil
	mayBeNewer := d.Head.Phase != "" && mayBeRollback
	readAsOwn := version < k.PackedVersion && !k.Upcasts(version) && d.r.Unknown == nil && !d.detached()
	recomputes := (mayBeNewer && readAsOwn) || !d.verbatim(version)
	if recomputes && !d.Head.Deleted && !k.Untyped() {
		phase, err := k.PhaseOf(d.Value())
		d.SetPhase(phase)
		return err
	}
	return nil
}

// tolerate decides whether the import can continue after err, a failure to compute a state of the
// given version. It can if the record comes from a savepoint database (Record.History) and is
// stored verbatim. tolerate then sets Record.Unknown to err and returns nil. As in the original
// database, the machine is usable as long as a later record holds a full state that the application
// can read. In all other cases tolerate clears Record.Unknown and returns err.
func (d importer) tolerate(version uint64, err error) error {
	if d.r.History && d.verbatim(version) {
		d.r.Unknown = err
		return nil
	}
	d.r.Unknown = nil
	return err
}

// importEvent adds an event of this version.
func (d importer) importEvent(env *record.Envelope) error {
	r := d.r
	t, ev, err := d.eventOf(env)
	if err != nil {
		return err
	}
	if env.Payload, err = d.EncodeEvent(t, ev); err != nil {
		return err
	}
	if err := d.sumKey(t.Name, env.Payload); err != nil {
		return err
	}
	env.Seed, env.Unwalked = r.Seed, d.keepsUnwalked()
	seq := d.Seq + 1
	err = d.AppendPast(t, ev, env, r.History)
	r.Seed = env.Seed
	if errors.Is(err, savepoint.ErrRefused) {
		return d.reject(seq, err)
	}
	return err
}

// eventOf decodes an event of this version.
func (d importer) eventOf(env *record.Envelope) (*core.EventType, any, error) {
	k := d.Machine.Kind
	t := k.Events[env.Name]
	if t == nil {
		return nil, nil, fmt.Errorf("%w: kind %q has no event %q", savepoint.ErrBadEvent, k.Name, env.Name)
	}
	ev, err := t.Decode(env.Payload)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", savepoint.ErrBadEvent, err)
	}
	return t, ev, nil
}

// sumKey computes the hash of the record's content if it has an idempotency key but no hash.
func (d importer) sumKey(name string, content []byte) error {
	if !d.r.Unsummed || d.r.Key == "" {
		return nil
	}
	sum, err := core.KeySum(name, content)
	d.SetKeySum(sum)
	return err
}

// keepsUnwalked reports whether an imported event keeps its Unwalked flag, so that the state is not
// normalized after it, just as in the original database; see the type normalization.
//
// An import avoids encoding a state that violates Kind.Normalized. If it could not, for example
// because it was interrupted there, the flag is dropped so that all replays agree.
func (d importer) keepsUnwalked() bool {
	return d.r.History && d.r.Unwalked && d.MayLeaveUnwalked()
}

// importOther adds an event that another version of the kind has stored, or that is detached.
func (d importer) importOther(env *record.Envelope) error {
	env.Seed, env.Unwalked = d.r.Seed, d.keepsUnwalked()
	if isRejectedMove(d.r.Unknown) && env.Version == d.Machine.Kind.PackedVersion {
		if _, _, err := d.eventOf(env); err != nil {
			return err
		}
	}
	if d.r.Unknown == nil {
		err := d.ReplayEvent(env)
		if errors.As(err, new(core.ProgramFault)) && d.Machine.Kind.Events[env.Name] != nil && d.rulesMayDiffer() {
			return d.reject(d.Seq+1, err)
		}
		if err := d.tolerate(env.Version, err); err != nil {
			return err
		}
	}
	return d.add(env)
}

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
	migrated := env.Reason == record.Migrated
	if migrated && env.Version > d.Head.Version {
		d.KeepOlder() // does nothing if the export had that snapshot
	}
	stored := env.Payload
	if !d.verbatim(env.Version) && !record.IsStateTail(stored) && !d.copiesFewerFields(env, enc) {
		env.Payload, env.Assigned = enc, edit.Surviving(env.Assigned, stored, enc)
	}
	env.Revision, env.RevisionName = r.Revision, r.RevisionName
	gap := len(d.Head.Gaps) > 0 && d.Head.Gaps[len(d.Head.Gaps)-1].To == d.Seq
	d.SetLive(st)
	if err := d.add(env); err != nil {
		return err
	}
	d.SetEncoded(enc)
	reason := record.Migrated
	switch {
	case gap: // A replay cannot cross the gap, so a snapshot must follow it.
		reason = record.Restored
	case !migrated || k.Strategy == savepoint.EventSourced:
		return nil
	}
	if !d.verbatim(env.Version) {
		return d.Snapshot(reason, nil)
	}
	d.StateSnapshot(env.Version, stored, reason, nil)
	return nil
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
		err = d.CheckStateSize(enc)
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
			return fmt.Errorf("the state is not valid: %w", err)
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
	handedBack := s.Reason == record.Migrated && k.Upcasts(s.Version) && !s.Deleted && !k.Untyped() // Down may have left newer fields.
	d.StartLogAt(record.Head{Deleted: s.Deleted, Version: s.Version, Phase: s.Phase, Created: s.Created, Updated: s.Updated, Base: seq, Snapshot: seq, SnapshotTime: s.Time,
		Revision: s.Revision, RevisionName: s.RevisionName, Mark: s.Mark, Life: s.Life, Timing: s.Timing, HandedBack: handedBack})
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
