package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// These constants determine when a full copy is due. A full copy reads the entire file, so it is
// postponed while the log since the last copy is short.
const (
	// logShare sets how long the log must be, relative to the file, to trigger a full copy: at
	// least the size of the file divided by logShare.
	logShare = 32
	// hourlyLog is the minimum size in bytes of a log that triggers a full copy. It is reduced in
	// proportion if Options.Every is less than an hour. A copy uploads an entire chunk even if only
	// a few of its pages have changed, so it does not pay off for a shorter log.
	hourlyLog = 64 << 20
	// maxIdleLog is an additional minimum size for a log that contains only notes and snapshots.
	// Every restart stores those, even if the database is idle.
	maxIdleLog = 1 << 20
	// maxPeriods is the maximum number of periods (Options.Every) for which a copy is postponed if
	// the database has changed.
	maxPeriods = 24
)

// maxSegments is the number of segments in the log that triggers a full copy, however short the
// segments are. A log has that many only if its segments cannot be joined.
var maxSegments = threshold.New("backup.maxSegments", 10_000, 2)

// maxCopyAge returns the age of the latest full copy at which a new one is due, if the database has
// changed at all. The age is limited because purged data leaves the backup only after later copies
// have been made. It is at least Every. Apart from that, it is the smallest of:
//   - maxPeriods times Every;
//   - a seventh of KeepFor;
//   - KeepFor divided by Keep, so that Keep copies fit into KeepFor;
//   - thinAfter, the interval between old copies that pruning keeps.
func (o *Options) maxCopyAge() time.Duration {
	periods := maxPeriods * min(o.Every, thinAfter)
	shareOfKeepFor := o.KeepFor / time.Duration(max(o.Keep, 7))
	age := min(periods, thinAfter, shareOfKeepFor)
	return max(o.Every, age)
}

// longLog returns the size in bytes at which the log triggers a full copy, for a database file of
// the given size.
func (o *Options) longLog(size int64) int64 {
	hours := min(o.Every.Hours(), 1)
	return max(size/logShare, int64(hours*hourlyLog))
}

// runCopies makes full copies when they are due, until ctx is done.
func (c *service) runCopies(ctx context.Context, copies *copier) {
	select {
	case <-c.started:
	case <-ctx.Done():
		return
	}
	copies.rememberStart(ctx)
	wait := c.untilCheck()
	if c.copyAge() >= c.opt.maxCopyAge() {
		wait = 0
	}
	pauses := pace.Backoff{First: 2 * continuous.DefaultDelay, Max: 10 * longestWait}
	due := false
	for {
		select {
		case <-time.After(wait):
		case <-c.checkNow:
		case <-c.copyNow:
			due = true
		case <-ctx.Done():
			return
		}
		var err error
		if !due {
			due, err = copies.check(ctx)
		}
		if due && ctx.Err() == nil {
			err = copies.make(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil && due:
			pauses.Reset()
			wait = c.opt.Every
			due = false
			continue
		case err == nil:
			pauses.Reset()
			wait = c.untilCheck()
			continue
		case due:
			c.log.Warn("storing a full copy of the database file in the continuous backup failed; the file is not affected; retrying", "error", err)
			c.mu.Lock()
			c.stats.FailedCopies++
			c.mu.Unlock()
		default:
			c.log.Warn("the periodic check of the continuous backup could not be completed; retrying", "error", err)
			err = fmt.Errorf("check the backup: %w", err)
		}
		c.copyFailed(err)
		if pauses.Rest(ctx) != nil { // A request on copyNow does not shorten the pause.
			return
		}
		wait = 0
	}
}

// untilCheck returns the time until the backup's next self-check. Checks happen at intervals of
// Options.Every, counted from the latest full copy, so that a restart does not shift them.
func (c *service) untilCheck() time.Duration {
	age := c.copyAge()
	if age < 0 {
		return 0
	}
	wait := c.opt.Every - age%c.opt.Every
	if left := c.opt.maxCopyAge() - age; left > 0 {
		return min(wait, left)
	}
	return wait
}

// copyAge returns the age of the latest full copy. It is negative if the clock was set back.
func (c *service) copyAge() time.Duration { return time.Since(c.Stats().Copy) }

// copyDue reports whether a backup that is intact needs a full copy. ways are the routes to the
// latest change.
func (c *copier) copyDue(f *finder, ways []route) bool {
	o := &c.backup.opt
	age := c.backup.copyAge()
	if age < o.maxCopyAge() {
		return age < 0
	}
	mayHaveChanged := c.latest.changed || c.latest.mayHideEdit
	copiesWhenIdle := o.Every < continuous.ShortPeriod
	return mayHaveChanged || copiesWhenIdle || keepsEdited(f, ways, o.Keep, c.latest.header.Edited)
}
