package savepoint

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/parallel"
	"github.com/liap-tui/savepoint/internal/record"
)

const (
	surveyDelay = 5 * time.Second // how long a background survey waits before it starts
	surveyShare = 4               // a background survey works for 1/surveyShare of the time

	veryLarge    = 25  // a very large kind has this many times DB.largeKind machines
	surveySample = 256 // finished machines that awaitSurvey checks in a very large kind
)

// A survey is a pass over all machines of a large kind that recomputes the phases and labels of
// those that an older version has written; see listderived.go. It runs once per version, in the
// background unless a List needs its result. After a restart it reads all heads again, but rebuilds
// only the machines whose values have not been recomputed and stored yet.
type survey struct {
	listing  atomic.Bool  // a List has derived values since the last page
	distrust atomic.Bool  // stored values may be wrong; see checkDerived
	sampled  atomic.Int64 // unmigrated machines with a stored phase in Final that were surveyed
	reopens  atomic.Bool  // one of them is in play after its migration

	stepping callback.Lock // guards the fields below
	set      *playSet      // the set that the pages so far were reported to, or nil
	again    bool          // this pass also recomputes values that are already stored
	after    string        // key of the last machine
	done     bool
}

// startSurvey surveys a kind in the background, if that is necessary.
func (db *DB) startSurvey(k *kind) {
	if db.opt.ReadOnly {
		return
	}
	db.upkeep.start(db, upkeepTask{k, "derive the phases and labels of older machines"}, func(ctx context.Context) error {
		if err := pace.Rest(ctx, surveyDelay); err != nil {
			return err
		}
		if needed, err := db.needsSurvey(ctx, k); !needed {
			return err
		}
		for done := false; !done; {
			if k.survey.listing.Swap(false) { // Stay behind that List, or both would rebuild the same machines.
				if err := pace.Rest(ctx, surveyDelay); err != nil {
					return err
				}
			}
			start := time.Now()
			var err error
			if done, err = db.surveyPage(ctx, k, 1); err != nil {
				return err
			}
			if err := pace.Rest(ctx, pace.Share(time.Since(start), surveyShare)); err != nil {
				return err
			}
		}
		if err := db.storeDerived(ctx, k, -1); err != nil {
			return err
		}
		return db.updateProgress(ctx, k, func(p *kindProgress) { p.Surveyed = k.packed })
	})
}

// needsSurvey reports whether k needs a survey: many of its machines may lack a recomputed phase
// and labels, the stored values have proved wrong, or its playSet is incomplete without one.
func (db *DB) needsSurvey(ctx context.Context, k *kind) (bool, error) {
	counts, err := db.eng.Counts(ctx)
	if err != nil {
		return false, err
	}
	var older int64
	for _, c := range counts {
		if c.Kind == k.number && !c.Deleted && c.Schema != k.packed && (k.labels != nil || k.renames(phaseGroup{c.Schema, c.Phase})) {
			older += c.Machines
		}
	}
	if k.survey.distrust.Load() || older > 0 && k.play.set.Load().isPartial() {
		return true, nil
	}
	if older < db.largeKind() {
		return false, nil
	}
	p, _, err := db.readProgress(ctx, k)
	return err == nil && p.Surveyed != k.packed, err
}

// awaitSurvey runs the survey at full speed until s contains all machines in play, including
// finished machines that a migration puts back in play. For a very large kind, that would block a
// lobby's List for minutes. So for such a kind it returns early if the migration has put none of
// the first surveySample finished machines back in play.
func (db *DB) awaitSurvey(ctx context.Context, k *kind, s *playSet) error {
	for v := &k.survey; s.isPartial() && k.play.set.Load() == s; {
		if v.sampled.Load() >= surveySample && !v.reopens.Load() {
			if n, err := db.machinesOf(ctx, k); err != nil || n >= veryLarge*db.largeKind() {
				return err
			}
		}
		if db.closed.Load() {
			return ErrClosed
		}
		if _, err := db.surveyPage(ctx, k, runtime.GOMAXPROCS(0)); err != nil {
			return err
		}
	}
	return nil
}

// surveyPage surveys the next few machines, and reports whether the survey is complete.
func (db *DB) surveyPage(ctx context.Context, k *kind, workers int) (done bool, err error) {
	v := &k.survey
	if err := v.stepping.Acquire(ctx, db.callbacks, callback.Library); err != nil {
		return false, err
	}
	defer v.stepping.Release()
	set, again := k.play.set.Load(), v.distrust.Load()
	if again != v.again || set.isPartial() && (set != v.set || v.done) {
		v.set, v.again, v.after, v.done = set, again, "", false
	}
	if v.done {
		return true, nil
	}

	last, n, err := db.surveyNext(ctx, k, set, workers)
	if err != nil {
		return false, err
	}
	if v.after, v.done = last, n < listPage; v.done {
		if set == v.set {
			set.setPartial(false)
		}
		k.play.tooMany.Store(false) // Machines with an unknown phase were counted as in play.
		db.savePlaySoon()
	}
	return v.done, nil
}

// surveyNext recomputes the missing phases and labels for the next page of machines. It passes the
// new phases on to the kind's timers, and to set unless that is nil. It returns the key of the last
// machine in the page, and the number of machines in it.
func (db *DB) surveyNext(ctx context.Context, k *kind, set *playSet, workers int) (last string, n int, err error) {
	type surveyed struct {
		id, phase string
		derive    bool
		renamed   bool // the stored phase may differ from the one that Load reports
		final     bool // the stored phase is in Final
	}
	var page []surveyed
	last = k.survey.after
	err = db.eng.Scan(ctx, k.keyOf(""), last, listPage, func(key string, stored engine.Head) error {
		last, n = key, n+1
		var h record.Head
		if stored.Err == nil && h.Parse(stored.Bytes, key) == nil {
			_, id, _ := splitKey(key)
			v := k.valuesOf(id, &h)
			derive := v.noPhase || v.noLabel || k.survey.again && k.derivedIn(&h) != nil
			page = append(page, surveyed{id, v.phase, derive, !phaseKnown(k, &h), k.final[h.Phase]})
		}
		return nil
	})
	if err != nil {
		return "", 0, err
	}
	var changed []string
	err = parallel.Do(ctx, workers, len(page), func(i int) (h Head, err error) {
		if h.Phase = page[i].phase; page[i].derive {
			h, _, err = db.derive(ctx, k, page[i].id)
		}
		return h, err
	}, func(i int, h Head, err error) error {
		if err != nil && !unreadable(err) && !errors.Is(err, ErrNotFound) { // Calls that need an unreadable machine will report it.
			return err
		}
		m, inPlay := &page[i], err != nil || !k.final[h.Phase]
		if m.renamed && (inPlay || !m.final || m.derive) {
			changed = append(changed, m.id)
		}
		if m.renamed && m.final && err == nil {
			if k.survey.sampled.Add(1); inPlay {
				k.survey.reopens.Store(true)
				k.timers.Recheck(m.id)
			}
		}
		return nil
	})
	if err == nil && set != nil {
		err = db.reclassify(ctx, k, set, changed)
	}
	return last, n, err
}
