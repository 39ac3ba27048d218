package savepoint

import (
	"fmt"
	"time"
)

// MigrateReport describes what Migrate did.
type MigrateReport struct {
	Kind     string
	To       Version
	DryRun   bool
	Machines int     // number of machines that needed migrating
	Migrated int     // number of machines migrated; in a dry run, the number that would be
	Failed   []error // one error per machine that failed to migrate and was left unchanged
	// Changes lists, in a dry run, how the migration would change the states of the first 100
	// machines, in ID order. With MigrateOptions.Restore, Changes covers every machine, in a dry
	// run or a real one, and shows to which earlier state each machine is rolled back.
	Changes []MachineChange
	Took    time.Duration // how long the migration took
	// Behind names the projections that may not have read all records of the newer version after a
	// rollback, because they are stuck or are not running in this process. The older release cannot
	// decode those records for them. Migrate waits for the other projections to catch up.
	Behind []string
	// Lost names the fields whose values a rollback drops without a Down, or would drop; see
	// MigrateOptions.AcceptLoss.
	Lost []string
	// Reinstated is the number of machines that got their state back because a rollback failed or
	// was canceled. Played lists the IDs of those that were written to after a Restore, or during a
	// rollback that savepoint 0.5.0 has begun, and so continue without what it took back.
	Reinstated int
	Played     []string
}

// MachineChange describes what a migration changes in the state of one machine.
type MachineChange struct {
	ID string
	// Seq identifies the state that is compared before and after the migration: the state right
	// after record Seq.
	Seq      uint64
	From, To Version
	// Differences lists, in a dry run, the first 10 values that the migration would change, such as
	// `players[2].score: 5 != 7`.
	Differences []string
	// FieldsOnly means that values could not be compared, because the state from before the
	// migration is not available: the older release did not store the state right after record Seq,
	// and no Down function can compute that state. Differences then lists only the fields that are
	// missing from one version or differ in type, such as `Gold: int64 != (absent)`.
	FieldsOnly bool
	// Restored is the seq of the earlier state to which MigrateOptions.Restore returns the machine.
	// It is 0 if that state is the one before the first record, or if Restore is not set.
	Restored uint64
	// TakenBack is the number of records that MigrateOptions.Restore undoes when it returns the
	// machine to an earlier state. Records that migrations appended are not counted. But if that
	// state is from an earlier rollback, any difference from the current one may count as a record.
	TakenBack int
	// Deleted means that MigrateOptions.Restore deletes the machine, because a newer version
	// has created it.
	Deleted bool
}

// MigrationStatus counts the machines of a kind by version.
type MigrationStatus struct {
	Kind     string
	Version  Version         // the kind's version
	Versions []VersionStatus // the versions that machines have, oldest first
}

// Done reports whether no machine is left to be migrated.
func (s MigrationStatus) Done() bool {
	for _, v := range s.Versions {
		if len(v.Path) > 0 || v.Err != nil {
			return false
		}
	}
	return true
}

// VersionStatus describes the machines of one version.
type VersionStatus struct {
	Version Version
	// Machines is the number of machines that have this version. Deleted machines are counted too,
	// unless the version is newer than the kind's version.
	Machines int64
	// Path lists the versions on the migration path to the kind's version. It is empty if states of
	// this version need no migration. It is also empty if they cannot be read at all, in which case
	// Err is set.
	Path []Version
	// Back reports whether machines can be rolled back to this version with Migration.Down, which
	// requires a Down function in every state migration on Path. It is false if Path is empty.
	Back bool
	// Err explains why machines of this version cannot be read, or is nil if they can. It matches
	// ErrNoMigration or ErrNewer.
	Err error
}

// MigrationError reports that a migration failed.
type MigrationError struct {
	Kind, ID string
	// Seq is the seq of the event that could not be migrated. If a state could not be migrated, Seq
	// is the seq of the last record applied to that state.
	Seq      uint64
	Event    string // the event's name in version From; empty for a state migration
	From, To Version
	// Err is the error that Up or Down returned, a *PanicError if the function panicked, or the
	// reason why the kind rejected the migrated value.
	Err error
}

func (e *MigrationError) Error() string {
	what := "the state"
	if e.Event != "" {
		what = fmt.Sprintf("event %q", e.Event)
	}
	return fmt.Sprintf("savepoint: migrate %s %.60q: %s at seq %d, from version %s to %s: %v", e.Kind, e.ID, what, e.Seq, e.From, e.To, e.Err)
}

// Unwrap returns the underlying error, e.Err.
func (e *MigrationError) Unwrap() error { return e.Err }

// Is reports whether target is ErrProgram. It also matches ErrShape if the result of Up does not
// fit the application's type.
func (e *MigrationError) Is(target error) bool {
	_, shape := ShapeErrorPath(e.Err)
	return target == ErrProgram || (target == ErrShape && shape)
}
