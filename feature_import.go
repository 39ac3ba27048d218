package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// put imports one record or snapshot that was written by another database or application. See
// [bridge.Record].
func (db *DB) put(ctx context.Context, kind, id string, r *bridge.Record) (*Ack, error) {
	kinds, err := db.kinds.named([]string{kind})
	if err != nil {
		return nil, err
	}
	k := kinds[0]
	db.imported.Do(func() { db.projections.RecordImport(ctx) })
	seed, computed := r.Seed, r.Unknown == nil
	ack, err := db.putOnce(ctx, k, id, r)
	if err != nil && computed && isRejectedMove(r.Unknown) { // Now it is stored without being applied.
		r.Seed = seed
		ack, err = db.putOnce(ctx, k, id, r)
	}
	return ack, err
}

func (db *DB) putOnce(ctx context.Context, k *kind, id string, r *bridge.Record) (*Ack, error) {
	ack, err := db.draftAndQueue(ctx, request{k.at(id), opAppend, defaultWriteOptions}, func(d *draft) error {
		fill := func() error { return importer{d, r}.fill(ctx) }
		if r.History { // Only the latest state of an export must fit, and the caller knows which that is.
			return fill()
		}
		return d.changeIfFits(fill)
	})
	if err != nil && (r.Snapshot != nil || r.First != nil) {
		err = errors.Join(err, db.forgetLive(ctx, k, id)) // A rollback of the draft does not restore the machine's initial state.
	}
	return ack, err
}

// An importer fills a draft with a record from another database.
type importer struct {
	*draft
	r *bridge.Record
}

func (d importer) fill(ctx context.Context) error {
	m := d.m
	k := m.kind
	r := d.r
	if m.seq != r.After {
		return &ConflictError{Kind: k.name, ID: m.id, Want: r.After, Have: m.seq}
	}
	d.backdate(r.Time)
	d.setKeySum(r.KeySum)
	d.setOptions(&writeOptions{conditions: conditions{key: r.Key}, actor: r.Actor, cause: r.Cause, correlation: r.Correlation, tags: r.Tags,
		origin: Origin(r.Origin), because: r.Because})
	switch {
	case r.Snapshot != nil && r.Seq == r.After:
		return d.importSnapshot(ctx, r.Snapshot)
	case r.Snapshot != nil:
		return d.startAt(r.Seq, r.Snapshot)
	}
	version := cmp.Or(r.Version, k.packed)
	hasOwnStart := r.First != nil
	if !hasOwnStart && d.seq == 0 {
		hasOwnStart = k.upcasts(version) || (k.patched != nil && d.verbatim(version))
	}
	if hasOwnStart {
		if err := d.startFrom(version); err != nil {
			return err
		}
	}
	switch {
	case r.Seq > d.seq+1 && r.Name != replacedName && !r.AfterGap:
		return fmt.Errorf("record %d follows record %d but does not contain a full state, which is required because the records between them are missing", r.Seq, d.seq)
	case r.Seq > d.seq+1:
		d.skipTo(r.Seq, d.detached()) // One of the missing records may have recreated the machine.
	}
	if d.detached() && r.AfterGap {
		r.Unknown = errNoStateAfterGap
	}
	r.OtherRules = r.History && !k.sameRules(version)
	env := d.envelope(r.Name)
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
		return fmt.Errorf("record %d starts in phase %q, but the machine is in %q: correct the phase or omit it", d.seq+1, r.From, env.From)
	}
	if err := d.dropComputedSnapshots(ctx, version); err != nil {
		return err
	}
	if err := d.importRecord(&env); err != nil {
		return err
	}
	if r.To != "" && r.To != d.h.Phase && r.To != env.To {
		return d.reject(d.seq, fmt.Errorf("record %d should end in phase %q, but applying it results in %q: correct the phase or omit it", d.seq, r.To, d.h.Phase))
	}
	if !d.verbatim(version) || d.snaps.current {
		return nil
	}
	switch {
	case k.strategy.keepsEvents():
		d.skipPolicySnapshot() // It would have this version.
	case r.Name == replacedName:
		d.stateSnapshot(version, env.Payload, record.SnapshotEveryWrite, nil)
	case !d.canSnapshot():
		return fmt.Errorf("%w: a kind with the SnapshotOnly strategy cannot store an event of version %s: convert it to version %s", ErrUnsupported, unpackVersion(version), k.version)
	}
	return nil
}

// verbatim reports whether imported data of the given version of the kind must be stored unchanged.
// Converting it to the current version would make it unreadable for the older release after a
// rollback.
func (d importer) verbatim(version uint64) bool {
	k := d.m.kind
	historyOfOtherVersion := d.r.History && version != k.packed
	return k.upcasts(version) || historyOfOtherVersion || d.detached()
}

// detached reports whether the record or snapshot follows missing records or a rejected move, and so
// cannot be derived from the state in memory.
func (d importer) detached() bool {
	return (d.r.AfterGap || isRejectedMove(d.r.Unknown)) && d.r.Name != replacedName
}

var errNoStateAfterGap = errors.New("the machine cannot be replayed: some of its records are missing, and no state follows them")

func (d importer) importRecord(env *record.Envelope) error {
	k, r := d.m.kind, d.r
	thirdVersion := env.Version != k.packed && env.Version != d.h.Version // neither the kind's nor the machine's
	switch {
	case r.Name == replacedName:
		return d.importState(env)
	case d.h.Deleted && !(r.History && r.Name == deletedName):
		return fmt.Errorf("%w: after a deletion, the next record must contain a full state", ErrDeleted)
	case r.Unknown != nil && !d.verbatim(env.Version):
		return r.Unknown
	case r.Name == deletedName, r.Name == markedName:
		return d.add(env)
	case d.verbatim(env.Version), k.untyped() && d.r.History && k.upcasts(d.h.Version): // A minor version may have no migration.
		return d.importOther(env)
	case d.seq > 0 && (k.upcasts(d.h.Version) || thirdVersion):
		return fmt.Errorf("%w: the machine is at version %s: migrate it to the kind's current version before importing this event", ErrConflict, unpackVersion(d.h.Version))
	}
	return d.importEvent(env)
}

// add adds any imported record except an event of the current version, for which see importEvent.
// Normally the record's phase is computed from the state. If the current version may have a
// different name for the phase, add keeps the imported name.
func (d importer) add(env *record.Envelope) error {
	r := d.r
	d.follow(env)
	hasPhase := r.History || r.To != ""
	asWritten := d.verbatim(env.Version) && hasPhase
	if !asWritten && r.History {
		asWritten = env.Reason == reasonMigrated || env.Name != replacedName || d.m.kind.untyped()
	}
	tail := record.IsStateTail(env.Payload)
	if !asWritten && !tail {
		return d.addRecord(env, false)
	}
	if !tail && !d.detached() {
		if err := d.sumRecord(env); err != nil {
			return err
		}
	}
	env.To = r.To
	if err := d.encodeRecord(env); err != nil {
		return err
	}
	if r.Unknown != nil { // The record must never be replayed onto the state in memory.
		d.setEncoded(d.m.encoded.state)
	}
	return d.ownPhase()
}

// ownPhase recomputes the phase in the draft's head with Kind.Phase, if the head belongs to the
// current version. The imported name of the phase cannot be trusted: a record that rolled the
// machine back from a newer version may still carry that version's name for the phase. In a new
// file, Register would reject that unknown name. It would also do so for an older version that
// needs no migration.
func (d importer) ownPhase() error {
	k, version := d.m.kind, d.h.Version
	mayBeRollback := d.r.Reason == reasonMigrated || d.r.Name == markedName || d.r.Snapshot != nil
	mayBeNewer := d.h.Phase != "" && mayBeRollback
	readAsOwn := version < k.packed && !k.upcasts(version) && d.r.Unknown == nil && !d.detached()
	recomputes := (mayBeNewer && readAsOwn) || !d.verbatim(version)
	if recomputes && !d.h.Deleted && !k.untyped() {
		phase, err := k.phaseOf(d.value())
		d.setPhase(phase)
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
	if env.Payload, err = d.encodeEvent(t, ev); err != nil {
		return err
	}
	if err := d.sumKey(t.name, env.Payload); err != nil {
		return err
	}
	env.Seed, env.Unwalked = r.Seed, d.keepsUnwalked()
	seq := d.seq + 1
	err = d.appendPast(t, ev, env, r.History)
	r.Seed = env.Seed
	if errors.Is(err, ErrRefused) {
		return d.reject(seq, err)
	}
	return err
}

// eventOf decodes an event of this version.
func (d importer) eventOf(env *record.Envelope) (*eventType, any, error) {
	k := d.m.kind
	t := k.types[env.Name]
	if t == nil {
		return nil, nil, fmt.Errorf("%w: kind %q has no event %q", ErrBadEvent, k.name, env.Name)
	}
	ev, err := t.decode(env.Payload)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrBadEvent, err)
	}
	return t, ev, nil
}

// sumKey computes the hash of the record's content if it has an idempotency key but no hash.
func (d importer) sumKey(name string, content []byte) error {
	if !d.r.Unsummed || d.r.Key == "" {
		return nil
	}
	sum, err := keySum(name, content)
	d.setKeySum(sum)
	return err
}

// keepsUnwalked reports whether an imported event keeps its Unwalked flag, so that the state is not
// normalized after it, just as in the original database; see the type normalization.
//
// An import avoids encoding a state that violates Kind.Normalized. If it could not, for example
// because it was interrupted there, the flag is dropped so that all replays agree.
func (d importer) keepsUnwalked() bool {
	encoded := d.h.Snapshot == d.seq || d.m.encoded.current(d.seq)
	if !d.r.History || !d.r.Unwalked {
		return false
	}
	return !encoded || d.m.walked || d.m.checkSkipped()
}

// importOther adds an event that another version of the kind has stored, or that is detached.
func (d importer) importOther(env *record.Envelope) error {
	env.Seed, env.Unwalked = d.r.Seed, d.keepsUnwalked()
	if isRejectedMove(d.r.Unknown) && env.Version == d.m.kind.packed {
		if _, _, err := d.eventOf(env); err != nil {
			return err
		}
	}
	if d.r.Unknown == nil {
		err := d.replayEvent(env)
		if errors.As(err, new(programFault)) && d.m.kind.types[env.Name] != nil && d.rulesMayDiffer() {
			return d.reject(d.seq+1, err)
		}
		if err := d.tolerate(env.Version, err); err != nil {
			return err
		}
	}
	return d.add(env)
}

// importState adds a record that holds the full state.
func (d importer) importState(env *record.Envelope) error {
	k, r := d.m.kind, d.r
	st, enc, err := d.stateOf(d.seq+1, env.Version, env.Payload)
	if err != nil {
		return err
	}
	if err := d.sumKey(replacedName, enc); err != nil {
		return err
	}
	if env.Reason == "" { // The record does not come from a database.
		if r.Unknown != nil {
			return r.Unknown
		}
		return d.replace(reasonSaved, enc)
	}
	migrated := env.Reason == reasonMigrated
	if migrated && env.Version > d.h.Version {
		d.keepOlder() // does nothing if the export had that snapshot
	}
	stored := env.Payload
	if !d.verbatim(env.Version) && !record.IsStateTail(stored) && !d.copiesFewerFields(env, enc) {
		env.Payload, env.Assigned = enc, edit.Surviving(env.Assigned, stored, enc)
	}
	env.Revision, env.RevisionName = r.Revision, r.RevisionName
	gap := len(d.h.Gaps) > 0 && d.h.Gaps[len(d.h.Gaps)-1].To == d.seq
	d.setLive(st)
	if err := d.add(env); err != nil {
		return err
	}
	d.setEncoded(enc)
	reason := reasonMigrated
	switch {
	case gap: // A replay cannot cross the gap, so a snapshot must follow it.
		reason = reasonRestored
	case !migrated || k.strategy == EventSourced:
		return nil
	}
	if !d.verbatim(env.Version) {
		return d.snapshot(reason, nil)
	}
	d.stateSnapshot(env.Version, stored, reason, nil)
	return nil
}

// stateOf decodes a state stored by the given version, and also returns its encoding in the current
// version. If the state cannot be decoded but the import can continue (see tolerate), stateOf
// returns the state of a new machine as a placeholder.
func (d importer) stateOf(seq, version uint64, stored []byte) (st any, enc []byte, err error) {
	k := d.m.kind
	up := upcaster{kind: k, id: d.m.id}
	if enc, err = up.state(seq, version, stored); err == nil {
		st, err = k.decode(enc)
	}
	if err == nil {
		enc, err = k.encode(k.value(st))
	}
	if err == nil {
		err = d.checkStateSize(enc)
	}
	if err = d.tolerate(version, err); err == nil && d.r.Unknown != nil {
		if enc, err = k.first(); err == nil {
			st, err = k.decode(enc)
		}
	}
	return st, enc, err
}

// startFrom sets the initial state of a new machine whose first record has the given version. The
// state is Record.First if that is set. Otherwise it is the result of New, converted back to that
// version.
func (d importer) startFrom(version uint64) error {
	m := d.m
	k := m.kind
	r := d.r
	if d.seq != 0 {
		return errors.New("only a new machine can be given an initial state")
	}
	first := r.First
	if first == nil && k.patched != nil { // A game of package keep starts empty in every version.
		first = patch.Empty
	}
	if first == nil { // The record is from an older version, so its base should be too.
		enc, err := k.first()
		if err != nil {
			return err
		}
		up := upcaster{kind: k, id: m.id}
		if first, err = up.downcast(0, unpackVersion(version), enc); err != nil {
			return nil // Without a Down, the machine starts from New.
		}
	}
	st, enc, err := d.stateOf(0, version, first)
	if err != nil {
		return err
	}
	phase, err := k.phaseOf(k.value(st))
	if err != nil {
		return err
	}
	stored := enc
	if d.verbatim(version) {
		stored, phase = first, r.From
	}
	d.setPhase(phase)
	d.setBaseState(st, enc, nil)
	if k.strategy.keepsEvents() {
		d.beginLog()
		d.addInitial(version, phase, d.now, stored)
	}
	return nil
}

// startAt makes the imported snapshot s, at seq, the base of the machine's log. The machine must
// not have any records yet, but earlier snapshots may have been imported.
func (d importer) startAt(seq uint64, s *record.Snapshot) error {
	m, k := d.m, d.m.kind
	if m.seq != d.h.Base {
		return fmt.Errorf("%w: the machine already has records", ErrConflict)
	}
	if s.Version == 0 {
		s.Version = k.packed
	}
	st, enc, err := d.stateOf(seq, s.Version, s.State)
	if err != nil {
		return err
	}
	if !d.verbatim(s.Version) {
		if err := k.valid(k.value(st)); err != nil && !s.Deleted {
			return fmt.Errorf("the state is not valid: %w", err)
		}
		if !record.IsStateTail(s.State) {
			s.State = enc
		}
	}
	if m.seq == 0 {
		d.beginLog()
		if first := d.r.Initial; first != nil {
			d.addInitial(first.Version, first.Phase, s.Created, first.State)
		}
	}
	handedBack := s.Reason == reasonMigrated && k.upcasts(s.Version) && !s.Deleted && !k.untyped() // Down may have left newer fields.
	d.startLogAt(record.Head{Deleted: s.Deleted, Version: s.Version, Phase: s.Phase, Created: s.Created, Updated: s.Updated, Base: seq, Snapshot: seq, SnapshotTime: s.Time,
		Revision: s.Revision, RevisionName: s.RevisionName, Mark: s.Mark, Life: s.Life, Timing: s.Timing, HandedBack: handedBack})
	d.setBaseState(st, enc, s.Keys)
	if err := d.sumHead(enc); err != nil {
		return err
	}
	if err := d.ownPhase(); err != nil {
		return err
	}
	made := newSnapshot(m, seq, s.Version, &d.h, s.State)
	if d.r.History {
		made.Phase = s.Phase
	}
	made.Time = s.Time
	made.Reason = s.Reason
	made.Tags = s.Tags
	made.Keys = s.Keys
	made.Saved = s.Saved
	made.Pinned = k.strategy.keepsEvents() && !d.r.Prunable
	d.backdate(s.Time)
	d.addSnapshot(made)
	d.skipPolicySnapshot()
	return nil
}

// importSnapshot stores an imported snapshot of the state after the machine's latest record. If s
// has no State, that state is computed from the machine.
func (d importer) importSnapshot(ctx context.Context, s *record.Snapshot) error {
	m, k := d.m, d.m.kind
	d.backdate(s.Time)
	if s.State == nil && d.r.AfterGap {
		return errors.New("a snapshot after missing records must include its state")
	}
	if s.State == nil && !d.verbatim(d.h.Version) {
		return d.snapshot(s.Reason, s.Tags)
	}
	if s.State == nil { // Only the record's own version can compute it.
		if err := m.awaitQueued(ctx); err != nil {
			return err
		}
		t, err := d.db.storedState(ctx, k, m.id, m.seq)
		if err != nil {
			return err
		}
		s.Version, s.State = d.h.Version, encodedStateTail(t)
	}
	s.Version = cmp.Or(s.Version, k.packed)
	ofRecord := d.verbatim(s.Version) && s.Version == d.h.Version
	readable := k.replaysApply() && s.Version <= k.packed
	if d.detached() || ofRecord || readable {
		if err := d.continueFrom(ctx, s); err != nil {
			return err
		}
	}
	d.stateSnapshot(s.Version, s.State, s.Reason, s.Tags)
	return nil
}
