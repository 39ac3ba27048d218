package retainer

import (
	"math"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A compaction cannot end at a record of an older version unless there is a snapshot after that
// record, because only a migration may store that state in the current version's form. A game that
// nobody plays after a release is never migrated, so it would keep its last records forever.
// Retention therefore migrates such a machine, and then removes its records up to and including the
// migration. It also removes the snapshot that the migration keeps for a rollback, if that snapshot
// contains the records (see record.StateTail).

// rollbackGrace is how long the kind's version must have been in use before retention does this,
// so that a release that is rolled back within that time has left those machines as they were. The
// last record of the older version must also be overdue for that long, because a rollback to a
// release that does not keep the note of isVersionPastGrace goes unnoticed.
const rollbackGrace = 24 * time.Hour

// withGrace returns an age limit plus rollbackGrace.
func withGrace(limit time.Duration) time.Duration {
	return min(limit, math.MaxInt64-rollbackGrace) + rollbackGrace
}

// isVersionPastGrace reports whether the kind's version has been in use for rollbackGrace. A kind
// without migrations keeps the note too, so that the time starts again after a rollback.
func (p *pass) isVersionPastGrace(k *kind) bool {
	if k.policy.MaxAge <= 0 && k.policy.ArchiveAfter <= 0 && k.policy.PurgeAfter <= 0 {
		return false
	}
	inUse, err := p.ages.InUse(p.ctx, p.catalog.Notes, k.Stored, k.Version)
	if err != nil && p.ctx.Err() == nil && p.catalog.Writable() == nil { // On a full disk, the pass has to go on.
		p.catalog.Log.Warn("retention keeps the records of older versions until a later pass", "kind", k.Name, "error", err)
	}
	return inUse >= rollbackGrace
}

// pastGrace returns the last position whose record is over an age limit, and is no longer kept for
// a rollback. It returns 0 if there is none.
func (p *pass) pastGrace(limit time.Duration) uint64 {
	if !p.versionPastGrace {
		return 0
	}
	return p.ages.Older(withGrace(limit))
}

// needsMigration reports whether all records of a machine are overdue by rollbackGrace, and can be
// removed only after a migration.
func (p *pass) needsMigration(k *kind, h *record.Head, eh *engine.Head) bool {
	latestIsStored := h.Snapshot == eh.Seq || (h.Recorded && !h.Deleted)
	if !k.machines.MayMigrate() || !k.Upcasts(h.Version) || latestIsStored {
		return false
	}
	overdue := func(limit time.Duration) bool {
		return limit > 0 && eh.Pos <= p.pastGrace(limit)
	}
	if overdue(k.policy.MaxAge) {
		return true
	}
	return k.finished(h) && overdue(k.policy.ArchiveAfter)
}

// migrate migrates a machine. Its records are left to the next pass, by which time the projections
// have read the new one.
func (p *pass) migrate(k *kind, id string) error {
	err := parallel.Contain(func() error { return k.machines.Migrate(p.ctx, id) }) // It runs application functions.
	return p.reportFailure(k, id, err)
}

// isOlder reports whether an encoded record belongs to a version that needs a migration.
func (k *kind) isOlder(encoded []byte) bool {
	var e record.Envelope
	return k.machines.MayMigrate() && e.Parse(encoded, &e) == nil && k.Upcasts(e.Version)
}

// isMigration reports whether a migration wrote an encoded record.
func isMigration(encoded []byte) bool {
	var e record.Envelope
	if e.Parse(encoded, &e) != nil || e.IsActivity() {
		return false
	}
	return e.Reason == record.Migrated || e.Name == record.Deleted
}
