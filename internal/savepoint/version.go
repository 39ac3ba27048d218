package savepoint

import (
	"cmp"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Version is the version of a kind's schema.
type Version struct{ Major, Minor, Patch uint16 }

// V returns the version major.minor.patch.
func V(major, minor, patch uint16) Version { return Version{major, minor, patch} }

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch) }

// Compare returns a negative number if v is older than w, zero if they are equal, and a positive
// number if v is newer.
func (v Version) Compare(w Version) int { return cmp.Compare(PackVersion(v), PackVersion(w)) }

// VersionReads reports whether version v of a kind can read data from version old unchanged. That
// holds within a major version, where the only changes are new optional fields.
func VersionReads(v, old Version) bool { return v.Major == old.Major && v.Compare(old) >= 0 }

// PackVersion returns the version in its stored form. Newer versions have greater numbers.
func PackVersion(v Version) uint64 {
	return uint64(v.Major)<<32 | uint64(v.Minor)<<16 | uint64(v.Patch)
}

// UnpackVersion is the inverse of PackVersion.
func UnpackVersion(p uint64) Version {
	major, minor, patch := record.SplitVersion(p)
	return Version{major, minor, patch}
}
