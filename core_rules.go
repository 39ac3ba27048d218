package savepoint

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// sameRules reports whether the kind has to replay the records of a version as they were played. A
// new minor version may change the rules, unless a migration leads to it. A patch may not.
func (k *kind) sameRules(version uint64) bool {
	if version == k.packed || k.patched != nil || k.allRules.Load() {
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
	return !k.sameRules(e.Version) || e.Time <= k.rollbackTime
}

var errOtherRules = fmt.Errorf("%w: the moves were played under other rules", ErrNoPoint)
