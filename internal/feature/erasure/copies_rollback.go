package erasure

import "github.com/liap-tui/savepoint/internal/storage/record"

// servesRollback reports whether a rollback may need s, or canceling one may.
func (r *redactor) servesRollback(s *record.Snapshot) bool {
	next := r.at(s.Seq + 1)
	lastOfVersion := next != nil && next.was.Version > s.Version && s.Version == r.at(s.Seq).was.Version
	return lastOfVersion || isSetAside(s)
}

// redactForRollback puts the current redacted state into s, and reports whether s is worth keeping.
func (r *redactedReplay) redactForRollback(s *record.Snapshot) bool {
	k := r.Kind
	state, err := r.storedAt(s.Seq)
	if s.Version == k.PackedVersion && k.Patched == nil && !record.IsStateTail(s.State) {
		state, err = k.Encode(k.Value(r.now.State))
		s.Shape = k.Shape
	}
	s.State = state
	fits := len(state) <= r.db.Options.MaxState
	return err == nil && (fits || isSetAside(s))
}

// isSetAside reports whether s holds the only copy of what a rollback of savepoint 0.5.0 has
// dropped. Later releases store that in the rollback's record.
func isSetAside(s *record.Snapshot) bool { return s.RollbackLabel() != "" }
