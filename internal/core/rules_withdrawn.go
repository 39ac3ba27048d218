package core

import "github.com/liap-tui/savepoint/internal/savepoint"

// Reuses reports whether the kind has the rules of a version by its number, although the command
// rollback has gone back to an earlier minor version, and no later one has written since. The moves
// of that version are those of a withdrawn release. Only the release that was returned to is excused
// from replaying them, because no branch could separate two rules of one version.
func (k *Kind) Reuses(version uint64) bool {
	w := k.Fields.Waiver
	if w == nil || w.Probes() {
		return false
	}
	v := savepoint.UnpackVersion(version)
	sameMinor := v.Major == k.Version.Major && v.Minor == k.Version.Minor
	return sameMinor && w.Given.Version < savepoint.PackVersion(savepoint.V(v.Major, v.Minor, 0))
}

// FollowsRollback reports whether the command rollback has withdrawn a release, and no corrected
// one has written yet.
func (k *Kind) FollowsRollback() bool { return k.RollbackTime != 0 && k.Fields.Waiver != nil }
