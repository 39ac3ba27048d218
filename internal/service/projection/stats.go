package projection

import (
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// Status holds the statistics of a named reader of the feed, such as a projection.
type Status struct {
	report.FeedStats
	BusySince time.Time // when the projection fell behind; zero if it is up to date
}

// statuses holds the Status of each reader that this process has seen.
type statuses struct {
	mu     sync.Mutex
	byName map[string]Status
}

// Report calls change to modify the Status of a reader.
func (f *statuses) Report(name string, change func(*Status)) {
	name = strings.Clone(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byName == nil {
		f.byName = map[string]Status{}
	}
	s := f.byName[name]
	change(&s)
	f.byName[name] = s
}

// ReportPosition sets the position in the Status of a reader.
func (f *statuses) ReportPosition(name string, pos uint64) {
	f.Report(name, func(s *Status) { s.Pos = pos })
}

// Stats returns the state of each reader, given the position of the latest record.
func (f *statuses) Stats(latest uint64) map[string]report.FeedStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make(map[string]report.FeedStats, len(f.byName))
	for name, s := range f.byName {
		s.Behind = max(latest, s.Pos) - s.Pos
		if !s.BusySince.IsZero() {
			s.Lag = time.Since(s.BusySince)
		}
		all[name] = s.FeedStats
	}
	return all
}
