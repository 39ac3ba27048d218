package retainer

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

const (
	firstRetain   = time.Minute     // from the first Register to the first pass, unless Env.Every is shorter
	overdueRetain = 5 * time.Second // replaces firstRetain if restarts have held up the passes; the other kinds are registered by then
	longestIdle   = time.Hour       // the longest sleep if there are no background passes
)

// inBackground is the task of retention. It keeps its own schedule, because it has to store the
// ages of the records between passes, and once more when ctx is done.
func (r *Retainer) inBackground(ctx context.Context) error {
	if r.env.Every > 0 {
		r.retainInBackground(ctx)
	} else {
		r.ageInBackground(ctx)
	}
	return nil
}

// retainInBackground runs a pass every Env.Every, until ctx is done.
func (r *Retainer) retainInBackground(ctx context.Context) {
	defer r.saveAges(context.Background())
	if !r.awaitFirstPass(ctx) {
		return
	}
	for {
		select {
		case r.turn <- struct{}{}:
		case <-ctx.Done():
			return
		}
		rep, err := r.retain(ctx, true)
		<-r.turn
		switch {
		case r.catalog.Closed():
		case err != nil:
			r.catalog.Log.Warn("retention pass did not finish: some old records are kept until a later pass", "error", err)
		case rep.Compacted+rep.Purged+rep.Expired > 0 || len(rep.Failed) > 0:
			r.catalog.Log.Info("retention pass finished", "machines", rep.Machines, "compacted", rep.Compacted, "archived", rep.Archived,
				"purged", rep.Purged, "expired", rep.Expired, "records", rep.Records, "bytes", rep.Bytes, "failed", len(rep.Failed), "took", rep.Took)
		}
		if !r.ageFor(ctx, r.env.Every) {
			return
		}
	}
}

// Hold implements bridge.DB.HoldRetention.
func (r *Retainer) Hold() (release func()) {
	r.turn <- struct{}{}
	return func() { <-r.turn }
}

// awaitFirstPass waits for firstRetain, so that the first pass does not compete with the start. A
// server that never runs that long must get its passes too. So the wait is shorter if an earlier
// process has left a pass unfinished, or if the next pass is more than firstRetain late. It reports
// whether the database is still open.
func (r *Retainer) awaitFirstPass(ctx context.Context) bool {
	wait := min(firstRetain, r.env.Every)
	if wait <= overdueRetain {
		return r.ageFor(ctx, wait)
	}
	if !r.ageFor(ctx, overdueRetain) {
		return false
	}
	kinds := r.limitedKinds()
	if _, from, _ := unfinishedPass(ctx, kinds); from != "" { // The pass reports an error.
		return true
	}
	late := max(0, r.ages.SinceMark()-r.env.Every)
	remaining := wait - overdueRetain
	return r.ageFor(ctx, min(remaining, firstRetain-late))
}

// ageInBackground lets records age between calls of Retain, until ctx is done. It stores nothing
// until a pass has seen a record.
func (r *Retainer) ageInBackground(ctx context.Context) {
	ages := r.ages
	started := func(ctx context.Context) bool { return ages.Load(ctx, r.agesEnv()) == nil && ages.Started() }
	for wait := overdueRetain; ; wait = min(2*wait, longestIdle) {
		if err := pace.Rest(ctx, wait); err != nil {
			break
		}
		if started(ctx) {
			break
		}
	}
	for r.ageFor(ctx, longestIdle) {
	}
	if started(context.Background()) {
		r.saveAges(context.Background())
	}
}

// ageFor sleeps for d, and stores the ages of the records whenever that is due. It reports whether
// the database is still open.
func (r *Retainer) ageFor(ctx context.Context, d time.Duration) bool {
	ages := r.ages
	for start := time.Now(); ; {
		left := d - time.Since(start)
		if pace.Rest(ctx, min(left, ages.UntilSave())) != nil {
			return false
		}
		if ages.UntilSave() <= 0 {
			r.saveAges(ctx)
		}
		if time.Since(start) >= d {
			return true
		}
	}
}

// saveAges stores the ages of the records, and logs a failure.
func (r *Retainer) saveAges(ctx context.Context) {
	if err := r.ages.Save(ctx, r.agesEnv()); err == nil {
		r.countFinal(ctx)
	} else if ctx.Err() == nil && r.catalog.Writable() == nil {
		r.catalog.Log.Warn("cannot store the record ages for retention: nothing is lost, but old records may be removed later than the policy allows", "error", err)
	}
}
