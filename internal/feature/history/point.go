package history

import (
	"fmt"
	"time"
)

// A Point identifies a point in a machine's history. The zero Point is Latest.
type Point struct {
	What PointKind
	Seq  uint64
	At   time.Time
	Name string

	// Recovering is set for the target of a recovery. Such a point may be among the records that an
	// earlier recovery discarded, and may reverse an earlier recovery.
	Recovering bool
}

type PointKind uint8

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

func Latest() Point { return Point{} }

func AtSeq(seq uint64) Point { return Point{What: PointSeq, Seq: seq} }

func AtTime(t time.Time) Point { return Point{What: PointTime, At: t} }

func AtSnapshot(seq uint64) Point { return Point{What: PointSnapshot, Seq: seq} }

func BeforeError() Point { return Point{What: PointBeforeError} }

func BeforeLast() Point { return Point{What: PointBeforeLast} }

func BeforeUndo() Point { return Point{What: PointBeforeUndo} }

// String implements Point.String of the root package.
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
