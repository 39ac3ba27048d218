package savepoint

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A release may change a rule by editing Apply. It declares that with a new minor version, and so
// does the command rollback. The states that were stored under the other rules stay, and whatever
// would replay those moves compares its result with them.

// errOtherRules is the error for a past state that this release cannot compute.
var errOtherRules = fmt.Errorf("%w: the rules have changed", ErrNoPoint)

// sameRules reports whether the kind has to replay the records of a version as they were played. A
// new minor version may change the rules, unless a migration leads to it. A patch may not.
func (k *kind) sameRules(version uint64) bool {
	if version == k.packed || k.patched != nil {
		return true
	}
	at := unpackVersion(version)
	same := func(v Version) bool { return v.Major == at.Major && v.Minor == at.Minor }
	path, _ := k.path(at) // A version without a path fails the last comparison.
	for _, h := range path {
		if !same(h.from) {
			return false
		}
		at = h.to
	}
	return same(k.version)
}

// otherRules reports whether a version or a rollback has declared that e may follow other rules.
func (k *kind) otherRules(e *record.Envelope) bool {
	beforeRollback := k.rollbackTime != 0 && e.Time <= k.rollbackTime
	return !k.sameRules(e.Version) || beforeRollback
}

// tailAdvice returns text to append to the report of a machine whose latest moves replay
// differently, if an earlier version has played them. h is the machine's head.
func (db *DB) tailAdvice(k *kind, h *record.Head) string {
	if h.Version >= k.packed || k.sameRules(h.Version) || !db.storesTails(k) {
		return ""
	}
	return fmt.Sprintf("; version %s stored no snapshot after these moves: %s", unpackVersion(h.Version), errs.RepeatDeploy)
}

// warnUnconfirmed logs that s replaces corrupt data, although it may follow other rules than the
// players saw.
func (db *DB) warnUnconfirmed(k *kind, id string, s *rebuiltState) {
	db.log.Warn("the recovered state of a machine cannot be confirmed: the rules have changed since its moves were played, so it may differ from what the players saw",
		"kind", k.name, "id", id, "from", s.applied, "to", s.seq)
}

// storesTails reports whether Close stores the state of every machine of the kind that the next
// release would have to replay. With Options.Shared, releases run side by side, so no snapshot
// separates their moves.
func (db *DB) storesTails(k *kind) bool {
	return k.storesResults() && k.policy.OnClose == On && !k.untyped() && !db.opt.Shared
}

// playedHere reports whether this process has written the record with the given position and
// version, so that the record follows its rules.
func (db *DB) playedHere(k *kind, pos, version uint64) bool {
	return pos > db.lastPos && version == k.packed
}

// noteTail makes sure that a machine whose state leaves the memory still gets its snapshot at
// Close.
func (m *machine) noteTail() {
	tails := m.kind.tails
	if tails == nil || !m.known || !m.written {
		return
	}
	if m.failed.Load() { // The state in memory does not show what is stored.
		tails.Add(m.id)
	} else if m.exists() && m.snapshotAtClose() {
		tails.Add(m.id)
	}
}
