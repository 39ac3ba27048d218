package history

import (
	"fmt"
	"strconv"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Point identifies a point in a machine's history. The zero Point is Latest.
type Point struct {
	What PointKind
	Seq  uint64    // for PointSeq and PointSnapshot; for PointRevision, the revision's number
	At   time.Time // for PointTime
	Name string    // for PointRevisionName

	// Recovering is set for the target of a recovery. Such a point may be among the records that an
	// earlier recovery discarded, and may reverse an earlier recovery.
	Recovering bool
}

// A PointKind specifies how a Point identifies its record.
type PointKind uint8

// The kinds of points. The root package documents each on its constructor, such as AtSeq.
const (
	PointLatest PointKind = iota
	PointSeq
	PointTime
	PointSnapshot
	PointBeforeError
	PointBeforeLast
	PointBeforeUndo
	PointRevision
	PointRevisionName
)

// Latest returns the point after the latest record.
func Latest() Point { return Point{} }

// AtSeq returns the point right after record seq.
func AtSeq(seq uint64) Point { return Point{What: PointSeq, Seq: seq} }

// AtTime returns the point after the latest record whose time is not later than t.
func AtTime(t time.Time) Point { return Point{What: PointTime, At: t} }

// BeforeError returns the point before the record that an error mark names, or else before the
// first record that prevents the latest state from being computed.
func BeforeError() Point { return Point{What: PointBeforeError} }

// String describes the point for use in messages.
func (p Point) String() string {
	switch p.What {
	case PointSeq:
		return fmt.Sprintf("seq %d", p.Seq)
	case PointTime:
		return "time " + p.At.UTC().Format(time.RFC3339Nano)
	case PointSnapshot:
		return fmt.Sprintf("snapshot %d", p.Seq)
	case PointBeforeError:
		return "before the error"
	case PointBeforeLast:
		return "before the last event"
	case PointBeforeUndo:
		return "before the last undo"
	case PointRevision:
		return fmt.Sprintf("revision %d", p.Seq)
	case PointRevisionName:
		return fmt.Sprintf("revision %q", p.Name)
	}
	return "latest"
}

// StoredText returns the point as a recovery report stores it. Unlike the result of String, it is
// part of the file format.
func (p Point) StoredText() string {
	switch p.What {
	case PointSeq:
		return fmt.Sprintf(record.PointSeq, p.Seq)
	case PointTime:
		return fmt.Sprintf(record.PointTime, p.At.UTC().Format(time.RFC3339Nano))
	case PointSnapshot:
		return fmt.Sprintf(record.PointSnapshot, p.Seq)
	case PointBeforeError:
		return record.PointBeforeError
	case PointBeforeLast:
		return record.PointBeforeLast
	case PointBeforeUndo:
		return record.PointBeforeUndo
	case PointRevision:
		return fmt.Sprintf(record.PointRevision, p.Seq)
	case PointRevisionName:
		return fmt.Sprintf(record.PointRevisionName, p.Name)
	}
	return record.PointLatest
}

// isRevision reports whether the point refers to the revision with the given number and name.
// Number 0 means no revision.
func (p Point) isRevision(number uint64, name string) bool {
	switch {
	case number == 0:
		return false
	case p.What == PointRevision:
		return number == p.Seq
	case name == "":
		return strconv.FormatUint(number, 10) == p.Name
	}
	return name == p.Name
}
