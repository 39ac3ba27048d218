package core

import (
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
		return d.checkUntypedWrite()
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
	return d.Snapshot(record.Migrated, nil)
}
