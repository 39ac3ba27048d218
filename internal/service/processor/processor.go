// Package processor records on which processor architectures a database was written, because
// floating-point arithmetic differs between them, and so can a replay.
//
// The record serves only for messages. It says nothing about writes from before it existed, and
// servers that share a database may have different architectures at the same time.
package processor

import (
	"context"
	"math"
	"regexp"
	"runtime"
	"sync"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Point is a place in the timeline of a database.
type Point struct {
	Pos  uint64 `json:"pos"`  // 0 for a record whose original position is unknown
	Time int64  `json:"time"` // in Unix microseconds
}

// follows reports whether the record at p was written after q.
func (p Point) follows(q Point) bool {
	if p.Pos == 0 {
		return p.Time > q.Time
	}
	return p.Pos > q.Pos
}

// A period begins after a point, and lasts until the next one. The first also stands for all
// earlier records.
type period struct {
	Arch string `json:"arch"` // as in GOARCH
	Point
}

const maxPeriods = 16

var note = notes.Declare[[]period](notes.Spec{Name: record.NoteProcessors, What: "the list of processor architectures",
	Encoding: notes.JSON, IfCorrupt: notes.Ignore})

// A History holds the architectures of one database. The zero value knows none. It is safe for
// concurrent use.
type History struct {
	mu      sync.Mutex
	periods []period
	former  string // the architecture that this process has replaced, until Warn has reported it
}

// Start reads the periods, and adds this process's architecture from now on. now is nil if the
// database is read-only. Once the periods are read, further calls do nothing.
func (h *History) Start(ctx context.Context, s notes.Store, now *Point) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.periods != nil {
		return nil
	}
	if now != nil {
		return note.Update(ctx, s, func(stored *[]period) error {
			h.extend(*stored, *now)
			*stored = h.periods
			return nil
		})
	}
	stored, err := note.Read(ctx, s)
	if err == nil {
		h.extend(stored, Point{math.MaxUint64, math.MaxInt64})
	}
	return err
}

// extend sets h to the stored periods, followed by one of this architecture.
func (h *History) extend(all []period, now Point) {
	n := len(all)
	if n > 1 && all[n-1].Arch != runtime.GOARCH && now.Pos > 0 && all[n-1].Pos == now.Pos {
		n-- // Nothing was written there, as when a tool has only opened the file.
	}
	h.periods, h.former = all[max(0, n+1-maxPeriods):n], ""
	if n > 0 && all[n-1].Arch == runtime.GOARCH {
		return
	} else if n > 0 {
		h.former = all[n-1].Arch
	}
	h.periods = append(h.periods, period{runtime.GOARCH, now})
}

var floats = regexp.MustCompile(`\bfloat(32|64)\b`)

// Warn logs the change of architecture that Start has found, if any of a kind's shapes has a float.
// It logs at most once.
func (h *History) Warn(s notes.Store, kind string, shapes []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, shape := range shapes {
		if h.former != "" && floats.MatchString(shape) {
			s.Log.Warn(`the processor architecture has changed, so events that compute with floats may replay differently: see "Physics" in docs/STATES.md`,
				"kind", kind, "from", h.former, "to", runtime.GOARCH)
			h.former = ""
		}
	}
}

// Other returns an architecture other than this one that has written any of the records from first
// to last, or "".
func (h *History) Other(first, last Point) (arch string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, p := range h.periods {
		begun, ended := i == 0 || last.follows(p.Point), i+1 < len(h.periods) && first.follows(h.periods[i+1].Point)
		if begun && !ended && p.Arch != runtime.GOARCH {
			arch = p.Arch
		}
	}
	return arch
}
