package savepoint

import (
	"fmt"
	"strings"
)

// A ConflictPolicy specifies what Store.Save does when the seq passed to [IfSeq] is not the
// machine's current seq, usually because another write came first.
type ConflictPolicy uint8

// The conflict policies.
const (
	ConflictRefuse ConflictPolicy = iota
	ConflictUseLatest
	ConflictUseIncoming
	ConflictMerge
	ConflictManual
)

// RevisionNaming determines the name that a revision gets in addition to its number.
type RevisionNaming uint8

// The naming schemes for revisions.
const (
	SequentialRevisions RevisionNaming = iota
	SemanticRevisions
	TimestampRevisions
	HashedRevisions
)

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
