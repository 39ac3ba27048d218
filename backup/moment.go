package backup

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Moment is a point in time in a backup: it identifies one state of the database. As an argument
// of [Restore], it selects a state as follows:
//
//   - The zero Moment selects the latest state.
//   - Moment{Time: t} selects the state after the last change that was committed at or before t.
//     Commit times come from the server's clock, not from the times in the records. If t is after
//     the end of the backup ([Restored].Newest), the latest state is selected. Writes that never
//     reached the backup, such as the last ones before a crash, are then missing without an error.
//   - Moment{Pos: p} selects the state right after the write that stored the record at position p.
//     The state excludes later operations, even those that add no record and so leave the position
//     at p, such as Purge, Redact, Compact and Snapshot.
//   - Moment{Pos: p, Time: t} is like Moment{Pos: p}, but also includes the operations that left
//     the position at p, up to time t.
//
// In one case, Moment{Pos: p} does not exclude all later operations. Sometimes p can be restored
// only from a full copy that was made some time after the write, while the position was still p.
// Snapshots and the progress of feed readers may have been saved in the meantime, and the restored
// state then includes them.
//
// A Moment that this package returns can be passed to Restore to get exactly the state that it
// describes.
type Moment struct {
	// Generation is the name of the generation that contains the state. If it is set in an
	// argument, Restore searches only that generation and the earlier generations that it
	// continues. If it is "", Restore uses the latest generation that contains the state. If
	// Generation is "" and several timelines have different states at the requested time or
	// position, Restore fails with a [HistoriesError].
	Generation string
	Pos        uint64
	Time       time.Time
}

func (m Moment) String() string {
	var parts []string
	if m.Pos > 0 {
		parts = append(parts, fmt.Sprintf("position %d", m.Pos))
	}
	if !m.Time.IsZero() {
		parts = append(parts, m.Time.UTC().Format("2006-01-02 15:04:05.000 MST"))
	}
	if m.Generation != "" {
		parts = append(parts, "generation "+m.Generation)
	}
	if len(parts) == 0 {
		return "the latest state"
	}
	return strings.Join(parts, ", ")
}

// A MomentError reports that a point in time cannot be restored.
type MomentError struct {
	Wanted Moment
	Why    error
	// Nearest is the latest point in time before Wanted that appears to be restorable, or nil if
	// there is none.
	Nearest *Moment
	// First is the earliest restorable point in time after Wanted. It is set only if Nearest is
	// nil.
	First *Moment
}

func (e *MomentError) Error() string {
	text := fmt.Sprintf("backup: %v cannot be restored: %v", e.Wanted, e.Why)
	if e.Nearest != nil {
		return fmt.Sprintf("%s: the nearest earlier point in time is %v", text, *e.Nearest)
	}
	if e.First != nil {
		return fmt.Sprintf("%s: the earliest available point in time is %v", text, *e.First)
	}
	return text
}

// Unwrap returns Why.
func (e *MomentError) Unwrap() error { return e.Why }

// Reasons why a point in time cannot be restored.
var (
	errNoMoment = errors.New("the backup does not contain it")
	errGap      = fmt.Errorf("%w: changes made around that time are missing", errNoMoment)
	errInside   = errors.New("the position is inside a transaction, and a restore cannot stop in the middle of a transaction")
	errEdited   = errors.New("the only full copy at that position may include a later purge, redaction or compaction; to restore that copy anyway, request its time instead of the position")
)
