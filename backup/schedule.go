package backup

import (
	"context"
	"os"
	"slices"
	"time"
)

// A full copy reads the entire file, so it is postponed while the log since the last one is short.
const (
	// logShare is the size of the file divided by the length of a log that calls for a full copy.
	logShare = 32
	// mostPeriods is the maximum number of periods (Options.Every) between two full copies.
	mostPeriods = 24
)

// maxCopyAge returns the age at which the latest full copy is replaced however little has changed.
// Purged data leaves the backup only through later copies, so it is a small part of KeepFor, short
// enough for Keep copies to fit into KeepFor, and no longer than the distance between thinned copies.
func (o *Options) maxCopyAge() time.Duration {
	periods := mostPeriods * min(o.Every, thinAfter)
	return max(o.Every, min(periods, thinAfter, o.KeepFor/time.Duration(max(o.Keep, 7))))
}

// runCopies makes full copies when they are due, until ctx is done.
func (k *Continuous) runCopies(ctx context.Context, copies *copier) {
	select {
	case <-k.started:
	case <-ctx.Done():
		return
	}
	var log logCheck
	for wait, pause, required := k.untilCheck(), shipEvery, false; ; {
		select {
		case <-time.After(wait):
		case <-k.copyNow:
			required = true
		case <-ctx.Done():
			return
		}
		if !required && copies.postpone(ctx, &log) {
			wait = k.untilCheck()
			continue
		}
		if ctx.Err() != nil {
			return
		}
		err := copies.make(ctx)
		if ctx.Err() != nil {
			return
		}
		if required = err != nil; !required {
			wait, pause, log = k.opt.Every, shipEvery, logCheck{}
			continue
		}
		k.log.Warn("a full copy for the continuous backup has failed: it is tried again", "error", err)
		k.copyFailed(err)
		k.mu.Lock()
		k.stats.FailedCopies++
		k.mu.Unlock()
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
	_, age, recent := k.latestCopy()
	if !recent {
		return 0
	}
	return min(k.opt.Every-age%k.opt.Every, k.opt.maxCopyAge()-age)
}

// latestCopy returns the time and age of the latest full copy. It is not recent if there is none, if
// it has reached maxCopyAge, or if the clock was set back.
func (k *Continuous) latestCopy() (at time.Time, age time.Duration, recent bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	age = time.Since(k.stats.Copy)
	return k.stats.Copy, age, age >= 0 && age < k.opt.maxCopyAge()
}

// postpone reports whether the next full copy can wait: the latest one is recent, and the target
// contains a short, intact log from it to the present. It then removes the copies that have expired.
// After any error the answer is no, and the full copy either repairs the backup or reports the error.
func (m *copier) postpone(ctx context.Context, log *logCheck) bool {
	k := m.k
	copied, _, recent := k.latestCopy()
	info, err := os.Stat(k.path)
	if !recent || err != nil {
		return false
	}
	k.mu.Lock()
	now, last := time.Now(), k.tails.last
	k.mu.Unlock()
	if m.awaitLog(ctx, last) != nil {
		return false
	}
	f, err := newFinder(ctx, m.c)
	if err != nil {
		return false
	}
	routes := f.routes(target{g: f.named(k.writer.g.name), change: last})
	i := slices.IndexFunc(routes, func(r route) bool { return r.copy.time.Equal(storedTime(copied)) })
	if i < 0 || !log.short(ctx, m.c, &routes[i], info.Size()/logShare) {
		return false
	}
	k.mu.Lock()
	k.stats.Checked, k.stats.CopyError = now, ""
	k.mu.Unlock()
	f.c = m.c.telling(nil)
	pruned, err := pruneExpired(ctx, f, k.opt.Keep, k.opt.KeepFor)
	m.logPruned(ctx, pruned, err)
	return true
}

// logCheck remembers how much of the log since the latest full copy has been read back from the
// target, so that each period reads only its own changes.
type logCheck struct {
	last  map[string]uint64 // the last change that was read, by generation
	bytes int64             // of all changes that were read
}

// short reports whether the log of a route is intact and shorter than limit bytes.
func (l *logCheck) short(ctx context.Context, c *client, way *route, limit int64) bool {
	if !way.complete() {
		return false
	}
	if l.last == nil {
		l.last = map[string]uint64{}
	}
	for _, part := range way.log {
		for next := max(part.first, l.last[part.g.name]+1); next <= part.last && l.bytes < limit; {
			changes, err := part.g.readCurrent(ctx, c, next)
			if err != nil {
				return false
			}
			for _, change := range changes {
				if change.Number == next && next <= part.last {
					l.bytes += int64(len(change.Bytes)) + perChange
					l.last[part.g.name] = next
					next++
				}
			}
		}
	}
	return l.bytes < limit
}
