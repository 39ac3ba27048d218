package core

import "github.com/liap-tui/savepoint/internal/savepoint"

// Reuses reports whether the kind has the rules of a version by its number, although a rollback has
// gone back to an earlier minor version, and no later one has taken over since. The moves of that
// version are those of a withdrawn release. Only the release that was returned to is excused from
// replaying them, because no branch could separate two rules of one version.
func (k *Kind) Reuses(version uint64) bool {
	own := firstOfMinor(k.PackedVersion)
	if firstOfMinor(version) != own {
		return false
	}
	if w := k.Fields.Waiver; w != nil { // The command rollback has stored the previous release's version.
		return !w.Probes() && w.Given.Version < own
	}
	// Migrate goes to the start of a migration, and the previous release may have a later minor version.
	r := k.Withdrawn
	return r != nil && r.To < own && (savepoint.UnpackVersion(r.To).Major < k.Version.Major || firstOfMinor(r.From) == own)
}

// firstOfMinor returns a stored version without its patch number.
func firstOfMinor(version uint64) uint64 {
	v := savepoint.UnpackVersion(version)
	return savepoint.PackVersion(savepoint.V(v.Major, v.Minor, 0))
}

// FollowsRollback reports whether a rollback has withdrawn a release, and no corrected one has taken
// over yet.
func (k *Kind) FollowsRollback() bool {
	return k.RollbackTime != 0 && (k.Fields.Waiver != nil || k.Withdrawn != nil)
}
