package core

import (
	"errors"
	"strings"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// CannotLoad records that a machine's latest state cannot be computed. It returns the error for
// callers: a *QuarantineError if stored bytes are corrupt, otherwise err.
func (db *DB) CannotLoad(k *Kind, id string, err error) error {
	id = strings.Clone(id)
	known := db.quarantine.Has(k.Name, id)
	defer func() {
		if !known && db.quarantine.Has(k.Name, id) {
			db.Hooks.Quarantined(k.Name, id, err)
		}
	}()
	switch {
	case IsDamaged(err):
		err = db.quarantine.Add(k.Name, id, err)
		db.Log.Error("machine quarantined: its stored data is corrupt, so it cannot be used until Store.Recover repairs it; other machines keep working",
			"kind", k.Name, "id", id, "error", err)
	case errors.Is(err, savepoint.ErrProgram) && !outdated.Is(err):
		db.quarantine.AddFault(k.Name, id, err)
		db.Log.Error("the application cannot rebuild a machine: the stored data is intact, but the machine cannot be used until the application's code is fixed",
			"kind", k.Name, "id", id, "error", err)
	}
	return err
}

// Quarantined returns the errors of the corrupt machines, ordered by kind and ID.
func (db *DB) Quarantined() []*savepoint.QuarantineError { return db.quarantine.List() }

// Unquarantine takes a machine out of quarantine, if it is in it. Its timer can fire again.
func (db *DB) Unquarantine(k *Kind, id string) {
	db.quarantine.Remove(k.Name, id, k.Timers.Recheck)
}

// UnquarantineKind is like Unquarantine for all machines of a kind.
func (db *DB) UnquarantineKind(k *Kind) { db.quarantine.RemoveKind(k.Name, k.Timers.Recheck) }
