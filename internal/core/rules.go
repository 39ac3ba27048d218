package core

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A release may change a rule by editing Apply. It declares that with a new minor version, and so
// does the command rollback. The states that were stored under the other rules stay, and whatever
// would replay those moves compares its result with them.

// SameRules reports whether the kind has to replay the records of a version as they were played. A
// new minor version may change the rules, unless a migration leads to it. A patch may not.
func (k *Kind) SameRules(version uint64) bool {
	if version == k.PackedVersion || k.Patched != nil {
		return true
	}
	if k.GivesUp(version) {
		return false
	}
	at := savepoint.UnpackVersion(version)
	same := func(v savepoint.Version) bool { return v.Major == at.Major && v.Minor == at.Minor }
	path, _ := k.MigrationPath(at) // A version without a path fails the last comparison.
	for _, h := range path {
		if !same(h.From) {
			return false
		}
		at = h.To
	}
	return same(k.Version)
}

// GivesUp reports whether the public Kind.ReplaysFrom gives up the replays of the unrecorded moves
// that a version has played.
func (k *Kind) GivesUp(version uint64) bool { return version < savepoint.PackVersion(k.ReplaysFrom) }

// OtherRules reports whether a version or a rollback has declared that e may follow other rules.
func (k *Kind) OtherRules(e *record.Envelope) bool {
	beforeRollback := k.RollbackTime != 0 && e.Time <= k.RollbackTime
	return !k.SameRules(e.Version) || beforeRollback
}

// TailAdvice returns text to append to the report of a machine whose latest moves replay
// differently, if an earlier version has played them. h is the machine's head.
func (db *DB) TailAdvice(k *Kind, h *record.Head) string {
	if h.Version >= k.PackedVersion || k.SameRules(h.Version) || !db.StoresTails(k) {
		return ""
	}
	return fmt.Sprintf("; version %s stored no snapshot after these moves: %s",
		savepoint.UnpackVersion(h.Version), errs.RepeatDeploy)
}

// WarnUnconfirmed logs that s replaces corrupt data, although it may follow other rules than the
// players saw.
func (db *DB) WarnUnconfirmed(k *Kind, id string, s *LoadedState) {
	db.Log.Warn("the recovered state of a machine cannot be confirmed: the rules have changed since its moves were played, so it may differ from what the players saw",
		"kind", k.Name, "id", id, "from", s.FirstApplied, "to", s.Seq)
}

// StoresTails reports whether Close stores the state of every machine of the kind that the next
// release would have to replay. With Options.Shared, releases run side by side, so no snapshot
// separates their moves.
func (db *DB) StoresTails(k *Kind) bool {
	return k.StoresResults() && k.policy.OnClose == savepoint.On && !k.Untyped() && !db.Options.Shared
}

// noteTail makes sure that a machine whose state leaves the memory still gets its snapshot at
// Close.
func (m *Machine) noteTail() {
	tails := m.Kind.Tails
	if tails == nil || !m.Known || !m.written {
		return
	}
	if m.failed.Load() { // The state in memory does not show what is stored.
		tails.Add(m.ID)
	} else if m.Exists() && m.snapshotAtClose() {
		tails.Add(m.ID)
	}
}
