package backup

import (
	"time"

	"github.com/liap-tui/savepoint/report"
)

// A stall measures for how long the backup has made no progress. service.mu guards it.
type stall struct {
	log, copy    failingSince
	failedBefore int64     // ContinuousStats.FailedCopies when the errors of copies began
	segment      time.Time // when the latest segment was stored
	chunk        time.Time // when the latest chunk was stored; zero if an error has followed
}

// failingSince is the time of the first in a series of errors, or zero if there has been progress
// since the last one.
type failingSince struct{ time.Time }

// fail records an error. first reports that the previous attempt succeeded.
func (f *failingSince) fail(first bool) {
	if first || f.IsZero() {
		f.Time = time.Now()
	}
}

func (f *failingSince) age() time.Duration {
	if f.IsZero() {
		return 0
	}
	return time.Since(f.Time)
}

// duration returns the value of stats.Stalled. A failing full copy counts only if the latest
// changes cannot be restored without it.
func (s *stall) duration(stats *report.ContinuousStats) (d time.Duration) {
	d = min(stats.Behind, time.Since(s.segment))
	if stats.Error != "" {
		d = max(d, s.log.age())
	}
	if stats.CopyError != "" && stats.Incomplete {
		d = max(d, min(s.copy.age(), time.Since(s.chunk)))
	}
	return d
}

// copyFailed records an error of a full copy, before it is added to stats.
func (s *stall) copyFailed(stats *report.ContinuousStats) {
	if stats.CopyError == "" {
		s.failedBefore = stats.FailedCopies
	}
	s.copy.fail(stats.CopyError == "")
	s.chunk = time.Time{}
}

// segmentStored records the progress of the log, which may still be far behind.
func (c *service) segmentStored() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stall.segment = time.Now()
}

// chunkStored records the progress of a full copy, which can take hours and outlast an error. Once
// entire attempts keep failing, the chunks that one of them stores count only until its next error.
func (c *service) chunkStored() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stall.chunk = time.Now()
	if c.stats.FailedCopies-c.stall.failedBefore < 2 {
		c.stall.copy = failingSince{}
	}
}
