package savepoint

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

const (
	defaultRetainEvery  = time.Hour
	defaultRetainUnread = 7 * 24 * time.Hour
	firstRetain         = time.Minute  // from the first Register to the first pass, unless RetainEvery is shorter
	overdueRetain       = newKindGrace // replaces firstRetain if restarts have held up the passes
)

// beginRetention starts the background work of retention, if the newly registered kind k is the
// first that needs it. The caller must hold kindRegister.registering.
func (db *DB) beginRetention(k *kind) {
	if db.opt.ReadOnly || db.closed.Load() {
		return
	}
	db.warnOfArchive(k)
	if r := &db.retention; k.retention.on() && !r.begun {
		r.begun = true
		if db.opt.RetainEvery > 0 {
			db.tasks.Go("retain", func(context.Context) { db.retainInBackground() })
		} else {
			db.tasks.Go("retain", func(context.Context) { db.ageInBackground() })
		}
	}
}

// retainInBackground runs a pass every Options.RetainEvery, until Close.
func (db *DB) retainInBackground() {
	defer db.saveAges(context.Background())
	if !db.awaitFirstPass() {
		return
	}
	for {
		rep, err := db.retain(db.background, true)
		switch {
		case db.closed.Load():
		case err != nil:
			db.log.Warn("retention pass did not finish: some old records are kept until a later pass", "error", err)
		case rep.Compacted > 0 || len(rep.Failed) > 0:
			db.log.Info("retention pass finished", "machines", rep.Machines, "compacted", rep.Compacted, "archived", rep.Archived,
				"records", rep.Records, "bytes", rep.Bytes, "failed", len(rep.Failed), "took", rep.Took)
		}
		if !db.ageFor(db.opt.RetainEvery) {
			return
		}
	}
}

// awaitFirstPass waits for firstRetain, so that the first pass does not compete with the start. A
// server that never runs that long must get its passes too. So the wait is shorter if an earlier
// process has left a pass unfinished, or if the next pass is more than firstRetain late. It reports
// whether the database is still open.
func (db *DB) awaitFirstPass() bool {
	wait := min(firstRetain, db.opt.RetainEvery)
	if wait <= overdueRetain {
		return db.ageFor(wait)
	}
	if !db.ageFor(overdueRetain) {
		return false
	}
	kinds := db.retainedKinds()
	if _, from, _ := unfinishedPass(db.background, kinds); from != "" { // The pass reports an error.
		return true
	}
	late := db.retention.ages.SinceMark() - db.opt.RetainEvery
	return db.ageFor(min(wait-overdueRetain, firstRetain-max(0, late)))
}

// ageInBackground lets records age between calls of Retain, until Close. It stores nothing until a
// pass has seen a record.
func (db *DB) ageInBackground() {
	ages := db.retention.ages
	started := func(ctx context.Context) bool { return ages.Load(ctx, db.agesEnv()) == nil && ages.Started() }
	for wait := overdueRetain; pace.Rest(db.background, wait) == nil && !started(db.background); {
		wait = min(2*wait, defaultRetainEvery)
	}
	for db.ageFor(defaultRetainEvery) {
	}
	if started(context.Background()) {
		db.saveAges(context.Background())
	}
}

// ageFor sleeps for d, and stores the ages of the records whenever that is due. It reports whether
// the database is still open.
func (db *DB) ageFor(d time.Duration) bool {
	ages := db.retention.ages
	for start := time.Now(); ; {
		left := d - time.Since(start)
		if pace.Rest(db.background, min(left, ages.UntilSave())) != nil {
			return false
		}
		if ages.UntilSave() <= 0 {
			db.saveAges(db.background)
		}
		if time.Since(start) >= d {
			return true
		}
	}
}

// saveAges stores the ages of the records, and logs a failure.
func (db *DB) saveAges(ctx context.Context) {
	if err := db.retention.ages.Save(ctx, db.agesEnv()); err != nil && ctx.Err() == nil && db.writable() == nil {
		db.log.Warn("cannot store the record ages for retention: nothing is lost, but old records may be removed later than the policy allows", "error", err)
	}
}

// unfinishedPass returns where an interrupted pass continues: at the machine with the ID from, in
// the first of the kinds that are left. If there is no such pass, all kinds are left and from is
// empty.
func unfinishedPass(ctx context.Context, kinds []*kind) (left []*kind, from string, err error) {
	for i, k := range kinds {
		if from, err = k.catalog.RetentionPlace(ctx); from != "" || err != nil {
			return kinds[i:], from, err
		}
	}
	return kinds, "", nil
}

// storePlace stores how far the pass has got, so that the next one can continue there. If p.kind is
// nil, the next pass starts from the beginning.
func (p *retentionPass) storePlace(ctx context.Context) error {
	if p.kind != nil && p.from != "" && p.done == "" { // It is still where it started.
		return nil
	}
	rest := p.kinds
	if i := slices.Index(p.kinds, p.kind); i >= 0 {
		for after := p.done; i < len(p.kinds); i, after = i+1, "" {
			if stored, err := p.kinds[i].catalog.SetRetentionPlace(ctx, after); err != nil {
				return err
			} else if stored {
				rest = slices.Concat(p.kinds[:i], p.kinds[i+1:])
				break
			}
		}
	}
	var errs []error
	for _, k := range rest {
		errs = append(errs, k.catalog.ClearRetentionPlace(ctx))
	}
	return errors.Join(errs...)
}
