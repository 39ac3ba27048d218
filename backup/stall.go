package backup

import (
	"time"

	"github.com/liap-tui/savepoint/report"
)

// A stall measures for how long errors have kept the backup from making progress. Continuous.mu
// guards it.
type stall struct {
	log, copy    failingSince
	failedBefore int64 // ContinuousStats.FailedCopies when the errors of copies began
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

// duration returns the value of s.Stalled. A failing full copy counts only if the latest changes
// cannot be restored without it.
func (t *stall) duration(s *report.ContinuousStats) (d time.Duration) {
	if s.Error != "" {
		d = t.log.age()
	}
	if s.CopyError != "" && s.Incomplete {
		d = max(d, t.copy.age())
	}
	return d
}

// copyFailed records an error of a full copy, before it is added to s.
func (t *stall) copyFailed(s *report.ContinuousStats) {
	if s.CopyError == "" {
		t.failedBefore = s.FailedCopies
	}
	t.copy.fail(s.CopyError == "")
}

// chunkStored records the progress of a full copy, which can take hours and outlast an error. Once
// entire attempts keep failing, the chunks that each of them stores no longer count.
func (k *Continuous) chunkStored() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stats.FailedCopies-k.stall.failedBefore < 2 {
		k.stall.copy = failingSince{}
	}
}
