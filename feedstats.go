package savepoint

import (
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/projection"
	"github.com/liap-tui/savepoint/report"
)

// feedPositions tracks the named readers of the feed for Stats.
type feedPositions struct {
	mu      sync.Mutex
	readers map[string]projection.Status
}

func (f *feedPositions) update(name string, change func(*projection.Status)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.readers == nil {
		f.readers = map[string]projection.Status{}
	}
	s := f.readers[name]
	change(&s)
	f.readers[name] = s
}

func (f *feedPositions) set(name string, pos uint64) {
	f.update(name, func(s *projection.Status) { s.Pos = pos })
}

// stats returns the state of each reader, given the position of the latest record.
func (f *feedPositions) stats(latest uint64) map[string]report.FeedStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make(map[string]report.FeedStats, len(f.readers))
	for name, s := range f.readers {
		s.Behind = max(latest, s.Pos) - s.Pos
		if !s.BusySince.IsZero() {
			s.Lag = time.Since(s.BusySince)
		}
		all[name] = s.FeedStats
	}
	return all
}
