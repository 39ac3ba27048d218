package invariant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/report"
)

const (
	share      = 80 // Run works 1/share of the time; the rest of its 2% budget covers garbage collection and wakeups
	slice      = 2 * time.Millisecond
	maxWaiting = 10_000 // machines
	maxBehind  = 1000   // waiting states per machine
	maxListed  = 256
	listedFor  = 24 * time.Hour
)

// A Watcher checks the new states of one kind in one database against rules. It never rejects or
// delays a write. It is safe for concurrent use.
type Watcher struct {
	rules   *checker
	log     *slog.Logger
	wake    chan struct{}
	running atomic.Bool

	mu      sync.Mutex
	queue   []string // the keys of waiting, oldest first
	waiting map[string]savepoint.EventRange
	found   []listed
	stats   Stats
}

type listed struct {
	Violation
	at time.Time
}

// Stats holds the counters of a Watcher.
type Stats struct {
	Checked int64 // states checked
	// Skipped counts the states that were not checked, because they arrived too fast or could not
	// be read. Use Rules.Check to test all states.
	Skipped    int64
	Violations int64
}

// NewWatcher returns a Watcher for the rules. Add its Hooks to Options.Hooks, and call Run in a
// goroutine. The Watcher logs each violation as a warning. If log is nil, it uses [slog.Default].
func NewWatcher(r *Rules, log *slog.Logger) (*Watcher, error) {
	rules, err := r.compile()
	if err != nil {
		return nil, err
	}
	return &Watcher{rules: rules, log: cmp.Or(log, slog.Default()), wake: make(chan struct{}, 1), waiting: map[string]savepoint.EventRange{}}, nil
}

// Hooks returns the hooks to add to the database's Options.Hooks. They notify the watcher of
// writes, and make DB.Health report degraded health while [Watcher.List] is not empty.
//
// The hooks also check each state that Store.Recover restores, even if Run is not running, so that
// the recovery report lists the broken rules. This check skips the rules about the event or the
// previous state.
func (w *Watcher) Hooks() savepoint.Hooks {
	return savepoint.Hooks{Committed: w.committed, Health: w.health, Violations: w.violations}
}

func (w *Watcher) committed(write report.Write) {
	if write.Kind != w.rules.kind {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(uint64(len(write.Events)), write.Seq)
	r, waits := w.waiting[write.ID]
	switch {
	case write.Seq == 0: // purged
		w.forget(write.ID)
		if waits {
			w.stats.Skipped += int64(r.To - r.After)
			w.waiting[write.ID] = savepoint.EventRange{}
		}
		return
	case n == 0:
		return
	case !waits && len(w.queue) == maxWaiting:
		w.stats.Skipped += int64(n)
		return
	case !waits:
		w.queue, r.After = append(w.queue, write.ID), write.Seq-n
	}
	r.After, r.To = min(r.After, write.Seq-n), write.Seq
	if r.To-r.After > maxBehind {
		w.stats.Skipped += int64(r.To - r.After - maxBehind)
		r.After = r.To - maxBehind
	}
	w.waiting[write.ID] = r
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *Watcher) forget(id string) {
	w.found = slices.DeleteFunc(w.found, func(l listed) bool { return l.ID == id })
}

// Run checks new states until ctx is done, and then returns the context's cause. It also returns
// when it finds that db is closed. Call it after the kind is registered.
//
// Run uses at most 2% of one processor. If states arrive faster than it can check them, it queues
// the latest 1,000 states of each of up to 10,000 machines, and skips the rest.
func (w *Watcher) Run(ctx context.Context, db *savepoint.DB) error {
	if w.running.Swap(true) {
		return errors.New("invariant: the watcher is already running")
	}
	defer w.running.Store(false)
	if _, err := kindInfo(ctx, db, w.rules.kind); errors.Is(err, savepoint.ErrNotFound) {
		w.log.Error("cannot watch invariants, because the kind of the rules was not found; no states will be checked", "error", err) // callers often ignore a goroutine's result
		return fmt.Errorf("invariant: watch: %w", err)
	}
	p := pacer{since: time.Now()}
	for p.rest(ctx); ctx.Err() == nil; p.rest(ctx) {
		id, r, ok := w.next()
		if !ok {
			select {
			case <-w.wake:
			case <-ctx.Done():
			}
			p.since = time.Now()
		} else if err := w.compare(ctx, db, id, r, &p); errors.Is(err, savepoint.ErrClosed) {
			return err
		} else if err != nil && ctx.Err() == nil && !errors.Is(err, savepoint.ErrNotFound) {
			w.log.Warn("some states of a machine were not checked against the invariants; violations in them go unreported", "kind", w.rules.kind, "id", id, "error", err)
		}
	}
	return context.Cause(ctx)
}

// A pacer limits the processor time that Watcher.Run uses, by sleeping in proportion to the time
// spent working.
type pacer struct {
	since  time.Time
	worked time.Duration
}

func (p *pacer) rest(ctx context.Context) {
	p.worked += time.Since(p.since)
	if p.worked >= slice {
		// Any time beyond a second for one state was spent waiting for the database. The caller
		// checks ctx.
		_ = pace.Rest(ctx, pace.Share(min(p.worked, time.Second), share))
		p.worked = 0
	}
	p.since = time.Now()
}

func (w *Watcher) next() (id string, r savepoint.EventRange, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for r.To == 0 && len(w.queue) > 0 {
		id, w.queue = w.queue[0], w.queue[1:]
		r = w.waiting[id]
		delete(w.waiting, id)
	}
	return id, r, r.To > 0
}

func (w *Watcher) compare(ctx context.Context, db *savepoint.DB, id string, r savepoint.EventRange, p *pacer) (failed error) {
	left, frames := int64(r.To-r.After), framer{terms: w.rules.terms}
	for s, err := range history(ctx, db, w.rules.kind, id, savepoint.EventRange{After: max(r.After, 1) - 1, To: r.To}) {
		if err != nil {
			failed = err
		} else if f := frames.frame(s); s.head.Seq > r.After {
			w.check(s, f)
			left--
		}
		p.rest(ctx)
		if ctx.Err() != nil {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Skipped += left
	return failed
}

func (w *Watcher) check(s *state, f *frame) {
	id := s.head.ID
	if s.restored {
		w.mu.Lock()
		w.forget(id)
		w.mu.Unlock()
	}
	for rule, found := range w.rules.violations(f) {
		if v := (Violation{w.rules.kind, id, s.head.Seq, rule, found()}); w.add(v) {
			w.log.Warn("invariant violated", "kind", v.Kind, "id", id, "seq", v.Seq, "rule", rule) // state contents must not be logged
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Checked++
}

// add adds v to the violations that List returns, and reports whether it did. It does nothing if
// the same machine is already listed for the same rule.
func (w *Watcher) add(v Violation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expire()
	if slices.ContainsFunc(w.found, func(l listed) bool { return l.ID == v.ID && l.Rule == v.Rule }) {
		return false
	}
	w.found = append(w.found[max(0, len(w.found)+1-maxListed):], listed{v, time.Now()})
	w.stats.Violations++
	return true
}

func (w *Watcher) expire() {
	for len(w.found) > 0 && time.Since(w.found[0].at) > listedFor {
		w.found = w.found[1:]
	}
}

// List returns up to 256 violations from the last 24 hours, oldest first. For each machine and
// rule, it includes only the first violation. It omits the violations of a machine that has since
// been rolled back or purged.
func (w *Watcher) List() []Violation {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expire()
	var all []Violation
	for _, l := range w.found {
		all = append(all, l.Violation)
	}
	return all
}

// Stats returns the current counts.
func (w *Watcher) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}

func (w *Watcher) health() []report.HealthReason {
	var last Violation
	ids := map[string]bool{}
	for _, v := range w.List() {
		if !ids[v.ID] {
			ids[v.ID], last = true, v
		}
	}
	if len(ids) == 0 {
		return nil
	}
	text := fmt.Sprintf("%s %q at %d breaks the rule that %s: recover it to an earlier point, or correct the rule", last.Kind, last.ID, last.Seq, last.Rule)
	if len(ids) > 1 {
		text += fmt.Sprintf("; the log lists all %d machines that break rules", len(ids))
	}
	return []report.HealthReason{{Status: report.Degraded, What: "invariant", Text: text}}
}

// violations implements Hooks.Violations. It returns the rules that a recovered state breaks. The
// result includes no values from the state, because it is stored in the recovery report, which
// Redact cannot rewrite.
func (w *Watcher) violations(s savepoint.State[savepoint.Doc]) (rules []string) {
	if s.Kind == w.rules.kind && s.Seq > 0 {
		for rule := range w.rules.violations(new(frame).set(w.rules.terms, s.Value, cell{phase: s.Phase})) {
			rules = append(rules, rule)
		}
	}
	return rules
}
