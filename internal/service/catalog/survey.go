package catalog

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/run/task"
)

const surveyDelay = 5 * time.Second // how long a background survey waits before it starts

// A survey is a pass over all machines of a large kind that recomputes the phases and labels of
// those that an older version has written; see derived.go. It runs once per version, in the
// background unless a List needs its result. After a restart it reads all heads again, but rebuilds
// only the machines whose values have not been recomputed and stored yet.
type survey struct {
	listing  atomic.Bool // a List has derived values since the last page
	distrust atomic.Bool // stored values may be wrong; see Kind.Distrust

	stepping callback.Lock // guards the fields below
	set      *playSet      // the set that the pages so far were reported to, or nil
	again    bool          // this pass also recomputes values that are already stored
	after    string        // key of the last machine
	done     bool
}

// StartSurvey surveys a kind in the background, if that is necessary.
func (k *Kind) StartSurvey() {
	if k.catalog.ReadOnly {
		return
	}
	k.catalog.Tasks.Request(k, "derive the phases and labels of older machines", func(ctx context.Context) error {
		if err := pace.Rest(ctx, surveyDelay); err != nil {
			return err
		}
		if needed, err := k.needsSurvey(ctx); !needed {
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
			if done, err = k.surveyPage(ctx, 1, nil); err != nil {
				return err
			}
			if err := k.catalog.Tasks.Rest(ctx, task.Steady, start); err != nil {
				return err
			}
		}
		if err := k.storeDerived(ctx, -1); err != nil {
			return err
		}
		return k.UpdateProgress(ctx, func(p *Progress) { p.Surveyed = k.surveyedValue() })
	})
}

// surveyedValue returns the value of Progress.Surveyed after a complete survey. A survey that skips
// the finished machines must not count for a later process that needs them.
func (k *Kind) surveyedValue() uint64 {
	if k.FinalAsStored {
		return ^k.Version
	}
	return k.Version
}

// needsSurvey reports whether k needs a survey: many of its machines may lack a recomputed phase
// and labels, the stored values have proved wrong, or its playSet is incomplete without one.
func (k *Kind) needsSurvey(ctx context.Context) (bool, error) {
	counts, err := k.catalog.Engine.Counts(ctx)
	if err != nil {
		return false, err
	}
	var older int64
	for _, c := range counts {
		if c.Kind == k.Number && !c.Deleted && c.Schema != k.Version && (k.Labels || k.renames(phaseGroup{c.Schema, c.Phase})) {
			older += c.Machines
		}
	}
	if k.survey.distrust.Load() || (older > 0 && k.play.set.Load().isPartial()) {
		return true, nil
	}
	if older < k.catalog.largeKind() {
		return false, nil
	}
	p, err := k.Progress(ctx)
	return err == nil && p.Surveyed != k.surveyedValue(), err
}

// awaitSurvey runs the survey until s contains all machines in play, including finished machines
// that a migration puts back in play, or until s is replaced. It gives way to writes.
func (k *Kind) awaitSurvey(ctx context.Context, s *playSet) error {
	y := k.catalog.NewYielder()
	for s.isPartial() && k.play.set.Load() == s {
		if k.catalog.Closed() {
			return engine.ErrClosed
		}
		if _, err := k.surveyPage(ctx, runtime.GOMAXPROCS(0), y); err != nil {
			return err
		}
	}
	return nil
}

// surveyPage surveys the next few machines, and reports whether the survey is complete.
func (k *Kind) surveyPage(ctx context.Context, workers int, y *pace.Yielder) (done bool, err error) {
	v := &k.survey
	if err := v.stepping.Acquire(ctx, k.catalog.Callbacks, callback.Library); err != nil {
		return false, err
	}
	defer v.stepping.Release()
	set, again := k.play.set.Load(), v.distrust.Load()
	if again != v.again || (set.isPartial() && (set != v.set || v.done)) {
		v.set = set
		v.again = again
		v.after = ""
		v.done = false
	}
	if v.done {
		return true, nil
	}

	last, n, err := k.surveyNext(ctx, set, workers, y)
	if err != nil {
		return false, err
	}
	v.after, v.done = last, n < listPage
	if v.done {
		if set == v.set {
			set.setPartial(false)
		}
		k.play.tooMany.Store(false) // Machines with an unknown phase were counted as in play.
		k.catalog.savePlaySoon()
	}
	return v.done, nil
}

// surveyNext recomputes the missing phases and labels for the next page of machines. It passes the
// new phases on to the kind's timers, and to set unless that is nil. It returns the key of the last
// machine in the page, and the number of machines in it.
func (k *Kind) surveyNext(ctx context.Context, set *playSet, workers int, y *pace.Yielder) (last string, n int, err error) {
	type surveyed struct {
		id, phase string
		derive    bool
		renamed   bool // the stored phase may differ from the one that Load reports
		final     bool // the stored phase is in Final
	}
	var page []surveyed
	var changed, reopened []string
	last = k.survey.after
	for m, err := range k.scan(ctx, last, listPage) {
		if err != nil {
			return "", 0, err
		}
		last, n = m.Key, n+1
		if m.Err != nil { // It may be in play.
			changed = append(changed, m.ID)
			continue
		}
		h := &m.Head
		v := k.valuesOf(m.ID, h)
		derive := v.noPhase || v.noLabel || (k.survey.again && k.DerivedIn(h) != nil)
		page = append(page, surveyed{m.ID, v.phase, derive, !k.PhaseKnown(h), k.Final[h.Phase]})
	}
	err = parallel.Do(ctx, workers, len(page), func(i int) (d Derivation, err error) {
		d.Phase = page[i].phase
		if page[i].derive {
			y.Yield()
			return k.machines.Derive(ctx, page[i].id)
		}
		return d, nil
	}, func(i int, d Derivation, err error) error {
		if err != nil {
			return err
		}
		m, inPlay := &page[i], d.Err != nil || !k.Final[d.Phase] // Calls that need an unreadable machine will report it.
		if m.renamed && (inPlay || !m.final || m.derive) {
			changed = append(changed, m.id)
		}
		if m.renamed && m.final && d.Err == nil && inPlay {
			reopened = append(reopened, m.id)
		}
		return nil
	})
	if err == nil && set != nil {
		err = k.reclassify(ctx, set, changed)
	}
	for _, id := range reopened { // Timers that start later than this find the machine in the set.
		k.machines.Reopened(id)
	}
	return last, n, err
}
