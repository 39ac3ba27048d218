package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Migrate upgrades the machine to the kind's version before this version adds its first record. The
// record with the full migrated state is stored in its own step, before the rest of the write. The
// write's conditions have already been checked by then. During a rollback the record stays in the
// write's step, so that the machine is never stored in this version. The same record stores the
// loss of fields that this release lacks.
func (d *Draft) Migrate() error {
	if d.Head.Deleted {
		return nil
	}
	k := d.Machine.Kind
	needsUpcast := d.Head.Version != k.PackedVersion && k.Upcasts(d.Head.Version)
	if !needsUpcast && !k.restates(&d.Head) {
		return d.Machine.checkUntypedWrite()
	}
	if err := d.MigrateHere(); err != nil {
		return err
	}
	if d.back != nil {
		return nil
	}
	var first engine.Write
	d.Head.Labels = nil // They were computed by the older version.
	d.engineWrite(&first)
	if err := d.DB.Fits(&first, d.made.size); err != nil {
		return err
	}
	d.first = &first
	d.made.firstSize = d.made.size
	d.made.size = 0
	d.made.events = nil
	d.snaps.made = nil
	d.snaps.drop = nil
	d.snaps.encoded = nil
	d.snaps.current = false
	return nil
}

// MigrateHere adds a record with the full state in the kind's version to the current step. opts
// specify who requested the migration and why.
func (d *Draft) MigrateHere(opts ...savepoint.WriteOption) error {
	k := d.Machine.Kind
	// Otherwise the write ends with a later state of that version.
	if d.back == nil || d.Head.Version < d.back.Target() {
		d.KeepOlder()
	}
	enc, err := EncodeProven(d.DB, d.Machine, d, nil)
	if err != nil {
		return err
	}
	cause := fmt.Sprintf(record.CauseMigrated, savepoint.UnpackVersion(d.Head.Version), k.Version)
	opts = append(opts, savepoint.OriginSystem, savepoint.Cause(cause))
	previous := d.SetOptions(savepoint.NewWriteOptions(opts))
	defer d.SetOptions(previous)
	if err := d.Replace(record.Migrated, enc); err != nil {
		return err
	}
	if k.Strategy == savepoint.EventSourced {
		// Only Store.Snapshot stores snapshots here, and the record holds the state.
		return nil
	}
	if d.back != nil { // Snapshots of alternating versions would never be pruned.
		return nil
	}
	return d.snapshotOrOverflow(record.Migrated)
}

// KeepOlder adds a snapshot of the machine's state before its migration, in the older version's
// form, unless the machine already has a snapshot at that seq. Pruning never removes the last
// snapshot of a version, so this snapshot stays available for a rollback. If KeepOlder fails, it
// logs a warning and the migration continues. A rollback then returns to an older state, and
// Store.Migrate reports that.
func (d *Draft) KeepOlder() {
	if d.Seq == d.Machine.Seq {
		d.KeepStored(record.SnapshotBeforeMigration)
	}
}

// KeepStored is like KeepOlder, but the draft may already have records.
func (d *Draft) KeepStored(reason string) {
	m := d.Machine
	k := m.Kind
	if m.Seq == 0 || m.Head.Snapshot == m.Seq {
		return
	}
	ctx := context.Background() // one read of the engine
	err := m.AwaitQueued(ctx)
	var t *record.StateTail
	if err == nil {
		t, err = d.DB.StoredState(ctx, k, m.ID, m.Seq)
	}
	var enc []byte
	if err == nil {
		enc = EncodedStateTail(t)
		if most := d.DB.Options.MaxState; len(enc) > most {
			err = fmt.Errorf("%w: the machine's latest snapshot and the events after it have %d bytes, more than Options.MaxState %d",
				savepoint.ErrTooLarge, len(enc), most)
		}
	}
	if err != nil {
		if !errors.Is(err, savepoint.ErrNotFound) {
			d.DB.Log.Warn("cannot keep a machine's state from before its migration, so a rollback without Down may lose its last moves",
				"kind", k.Name, "id", m.ID, "version", savepoint.UnpackVersion(m.Head.Version), "error", err)
		}
		return
	}
	s := NewSnapshot(m, m.Seq, m.Head.Version, &m.Head, enc)
	s.Time = d.Now
	s.Reason = reason
	s.Newer = m.Newer
	s.SetRecorded(m.recorded)
	for _, k := range m.Keys() {
		s.Keys = append(s.Keys, k.Key)
	}
	d.Head.Snapshot = m.Seq
	d.Head.SnapshotTime = d.Now
	d.AddSnapshot(s)
}

// BeginOlder declares that the draft's next records are in the form of the version to which the
// kind is rolled back. phase is the machine's phase in that version, or "" if it is unknown.
func (d *Draft) BeginOlder(phase string) {
	d.back, d.deferred = cmp.Or(d.back, d.deferred), nil
	d.wentBack = true
	d.olderPhase = phase
}

// IgnoreRollback exempts the draft from its kind's rollback, which it is canceling.
func (d *Draft) IgnoreRollback() { d.back, d.deferred = nil, nil }

// EndWithOlder adds env, which holds the draft's state in an older version, as the last record of
// the caller's write. The live state stays as it is, and EncodeState must have encoded it.
func (d *Draft) EndWithOlder(env *record.Envelope) error {
	d.key.final = new(d.newKey(nil).Key)
	d.key.final.Seq++ // See extendKey.
	if err := d.AddState(env, d.Machine.Live, d.snaps.encoded, false); err != nil {
		return err
	}
	if d.Machine.Kind.Strategy != savepoint.EventSourced {
		d.snaps.saved = false
		d.stateSnapshotOrOverflow(env.Version, env.Payload, cmp.Or(d.snaps.because, record.Migrated))
	}
	return nil
}
