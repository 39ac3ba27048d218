package backup

import (
	"context"
	"fmt"
	"time"
)

// A full copy reads the entire file, so it is postponed while the log since the last one is short.
const (
	// logShare is the size of the file divided by the length of a log that calls for a full copy.
	logShare = 32
	// hourlyLog is the length below which a log calls for no copy, per hour of Options.Every. A
	// copy uploads many chunks for a few changed pages each, which only pays off after that many
	// changes.
	hourlyLog = 64 << 20
	// maxIdleLog is the same for a log of only notes and snapshots, which every restart stores.
	maxIdleLog = 1 << 20
	// maxSegments is the number of segments that call for a copy, however short they are. Only a
	// log whose segments cannot be joined reaches it.
	maxSegments = 10_000
	// maxPeriods is the maximum number of periods (Options.Every) for which a copy is postponed if
	// the database has changed.
	maxPeriods = 24
)

// shortPeriod is the Options.Every below which an idle database gets full copies too. Programs use
// such periods in their tests to wait for the next copy.
var shortPeriod = time.Second

// maxCopyAge returns the age at which the latest full copy is replaced after any change. Purged
// data leaves the backup only through later copies, so it is a small part of KeepFor, short enough
// for Keep copies to fit into KeepFor, and no longer than the distance between thinned copies.
func (o *Options) maxCopyAge() time.Duration {
	periods := maxPeriods * min(o.Every, thinAfter)
	return max(o.Every, min(periods, thinAfter, o.KeepFor/time.Duration(max(o.Keep, 7))))
}

// longLog returns the length of a log that calls for a full copy of a file of the given size.
func (o *Options) longLog(size int64) int64 {
	return max(size/logShare, int64(min(o.Every.Hours(), 1)*hourlyLog))
}

// runCopies makes full copies when they are due, until ctx is done.
func (k *Continuous) runCopies(ctx context.Context, copies *copier) {
	select {
	case <-k.started:
	case <-ctx.Done():
		return
	}
	copies.rememberStart(ctx)
	wait := k.untilCheck()
	if k.copyAge() >= k.opt.maxCopyAge() {
		wait = 0
	}
	for pause, due := shipEvery, false; ; {
		select {
		case <-time.After(wait):
		case <-k.copyNow:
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
			wait, pause, due = k.opt.Every, shipEvery, false
			continue
		case err == nil:
			wait, pause = k.untilCheck(), shipEvery
			continue
		case due:
			k.log.Warn("storing a full copy of the database file in the continuous backup failed; the file is not affected; retrying", "error", err)
			k.mu.Lock()
			k.stats.FailedCopies++
			k.mu.Unlock()
		default:
			k.log.Warn("the periodic check of the continuous backup could not be completed; retrying", "error", err)
			err = fmt.Errorf("check the backup: %w", err)
		}
		k.copyFailed(err)
		wait, pause = 0, min(2*pause, 10*longestWait)
		select { // A request does not shorten the pause.
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// untilCheck returns the time until the current period ends. Periods are counted from the latest
// full copy, so a restart neither adds one nor extends one.
func (k *Continuous) untilCheck() time.Duration {
	age := k.copyAge()
	if age < 0 {
		return 0
	}
	wait := k.opt.Every - age%k.opt.Every
	if left := k.opt.maxCopyAge() - age; left > 0 {
		return min(wait, left)
	}
	return wait
}

// copyAge returns the age of the latest full copy. It is negative if the clock was set back.
func (k *Continuous) copyAge() time.Duration { return time.Since(k.Stats().Copy) }

// copyDue reports whether a backup that is intact needs a full copy. ways are the routes to the
// latest change.
func (m *copier) copyDue(f *finder, ways []route) bool {
	o, age := &m.k.opt, m.k.copyAge()
	if age < o.maxCopyAge() {
		return age < 0
	}
	return m.latest.changed || m.latest.hidden || o.Every < shortPeriod || keepsEdited(f, ways, o.Keep, m.latest.head.Edited)
}
