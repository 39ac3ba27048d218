package savepoint

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Version is the version of a kind's schema.
type Version struct{ Major, Minor, Patch uint16 }

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch) }

// Compare returns a negative number if v is older than w, zero if they are equal, and a positive
// number if v is newer.
func (v Version) Compare(w Version) int { return cmp.Compare(PackVersion(v), PackVersion(w)) }

// Strategy determines what a kind stores for each write.
type Strategy uint8

func (s Strategy) String() string {
	if int(s) < len(StrategyNames) {
		return StrategyNames[s]
	}
	return fmt.Sprintf("strategy(%d)", uint8(s))
}

// A ConflictPolicy specifies what Store.Save does when the seq passed to [IfSeq] is not the
// machine's current seq, usually because another write came first.
type ConflictPolicy uint8

// RevisionNaming determines the name that a revision gets in addition to its number.
type RevisionNaming uint8

// KindInfo summarizes what the file contains for one kind.
type KindInfo struct {
	Name       string
	StoredAs   string            // the name in the file, if the kind was renamed; see Kind.FormerNames
	Registered bool              // the kind has been registered since Open
	Machines   int64             // number of machines, not counting deleted ones
	Deleted    int64             // machines that were deleted but not purged
	Versions   map[Version]int64 // machines by the version of their latest write, including deleted ones
	Events     []string          // the kind's event names; for an unregistered kind, those from all earlier registrations
	// Phases counts the machines in each phase, not counting deleted ones. If a kind has more phases
	// than the engine counts separately (at least 256), the machines in the remaining phases are
	// counted together under the key "\x00".
	Phases map[string]int64
	// Ignored lists the stored fields that reads have skipped since Open, as paths such as
	// "Players.Gold" (see Kind.Without). It applies only to records written in savepoint's first
	// file format. That format did not describe every stored type, so such a record may contain a
	// field that the application removed without Register noticing.
	Ignored []string
}

// A KindError explains why a kind cannot be registered.
type KindError struct {
	Kind     string
	Problems []string
	// Mismatch is true if the kind's names, types, events, phases or version do not fit what the
	// database has stored. It is false if the problems would remain in an empty database.
	Mismatch bool
}

func (e *KindError) Error() string {
	if len(e.Problems) == 1 {
		return fmt.Sprintf("savepoint: kind %q cannot be registered: %s", e.Kind, e.Problems[0])
	}
	return fmt.Sprintf("savepoint: kind %q cannot be registered:\n\t%s", e.Kind, strings.Join(e.Problems, "\n\t"))
}

// The root package documents these.
const (
	Hybrid Strategy = iota + 1
	EventSourced
	SnapshotOnly
	Versioned
)

// The root package documents these.
const (
	ConflictRefuse ConflictPolicy = iota
	ConflictUseLatest
	ConflictUseIncoming
	ConflictMerge
	ConflictManual
)

// The root package documents these.
const (
	SequentialRevisions RevisionNaming = iota
	SemanticRevisions
	TimestampRevisions
	HashedRevisions
)

// V is documented in the root package.
func V(major, minor, patch uint16) Version { return Version{major, minor, patch} }

var StrategyNames = [...]string{"", "hybrid", "event_sourced", "snapshot_only", "versioned"}

func ValidateStrategy(s Strategy) error {
	if int(s) >= len(StrategyNames) {
		return fmt.Errorf("unknown strategy %d: use Hybrid, EventSourced, SnapshotOnly or Versioned", uint8(s))
	}
	return nil
}

// KeepsEvents reports whether records are stored.
func KeepsEvents(s Strategy) bool { return s != SnapshotOnly }

// ByPolicy reports whether the strategy takes automatic snapshots in addition to records, as the
// SnapshotPolicy specifies.
func ByPolicy(s Strategy) bool { return s == Hybrid || s == Versioned }

// PackVersion returns the version in its stored form. Newer versions have greater numbers.
func PackVersion(v Version) uint64 {
	return uint64(v.Major)<<32 | uint64(v.Minor)<<16 | uint64(v.Patch)
}

func UnpackVersion(p uint64) Version {
	major, minor, patch := record.SplitVersion(p)
	return Version{major, minor, patch}
}

// VersionReads reports whether version v of a kind can read data from version old unchanged. That holds
// within a major version, where the only changes are new optional fields.
func VersionReads(v Version, old Version) bool { return v.Major == old.Major && v.Compare(old) >= 0 }
