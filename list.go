package savepoint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/heads"
	"github.com/liap-tui/savepoint/internal/parallel"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/keystore"
)

// ListOptions selects the machines to list. A machine must match all of the fields that are set.
type ListOptions struct {
	Prefix  string // only IDs with this prefix
	After   string // only IDs greater than this; pass the last ID of the previous page
	Limit   int    // at most this many; 0 = all
	Deleted bool   // include deleted machines
	Label   string // only machines with this label; see [Kind.Labels]
	// Phase selects the machines with this Head.Phase. Deleted machines keep the phase and the
	// labels that they were stored with.
	Phase        string
	Since, Until time.Time // Since <= Head.Updated <= Until
}

// List returns the heads of the kind's machines in byte order of their IDs (unless IDs are hidden;
// see Options.HideIDs). List reads what is on disk, so it sees writes that have returned but not
// those that are still queued.
//
// If a machine's head cannot be read, List yields an error and a Head with only Kind and ID set,
// regardless of the filters, and then continues. That error is a *CorruptError, or matches ErrNewer
// or keystore.ErrNoKey. An error that ends the list comes with the zero Head.
//
// To filter by Label, Phase, Since or Until, List normally uses an in-memory index of all machines.
// The first such call builds the index by reading all heads, which takes a few seconds for a
// million. The index needs 100 to 200 bytes per machine and some CPU time at each write; an
// application that never uses these filters does not pay for it. If other processes write to the
// store, each List first reads the heads that they have changed, or all heads if the engine is not
// an [engine.ChangeTracker].
//
// Listing a Phase that is not in Kind.Final, as a lobby does, stays fast however many machines are
// finished (in a final phase). A kind with 1,000 or more finished machines stores a separate index
// of its unfinished ones, so List does not have to read all heads. Such a List may omit errors
// about finished machines.
//
// A new migration may reopen finished machines, by moving them to a phase that is not final.
// To find them, the library scans the finished machines, and a List of that phase normally waits
// for the entire scan. In a kind with 25,000 machines or more, that could take minutes, so List
// first checks a sample of about 256 finished machines. If the migration reopens none of the
// sample, List returns without waiting further, and may omit reopened machines. Unless the database
// is read-only, the scan continues in the background. If the scan does find a reopened machine,
// later calls of List wait for the entire scan, and so return complete results.
//
// List reports the phase and labels that the current version of the kind computes. If an older
// version wrote a machine, List may have to rebuild the machine to recompute these values. For a
// kind with 1,000 machines or more, the values are recomputed in the background and stored. For a
// smaller kind, each process recomputes them once. If Kind.Phase or Kind.Labels changes without a
// new version, List uses the stored values, and [Store.Verify] and [DB.Health] report that they are
// stale.
func (s *Store[S]) List(ctx context.Context, o ListOptions) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) { s.db.list(ctx, s.kind, o, yield) }
}

// List is like [Store.List], but works for any kind. The kind must be registered to filter by
// Label. For a kind that is not registered, each call reads all heads.
func (db *DB) List(ctx context.Context, kind string, o ListOptions) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) { db.list(ctx, db.kinds.any(kind), o, yield) }
}

// indexed reports whether the options filter by label, phase or time. The in-memory index of heads
// speeds up those filters.
func (o *ListOptions) indexed() bool {
	return o.Label != "" || o.Phase != "" || !o.Since.IsZero() || !o.Until.IsZero()
}

// has reports whether a machine matches the options, ignoring Label.
func (o *ListOptions) has(h *Head) bool {
	return (o.Deleted || !h.Deleted) && (o.Phase == "" || o.Phase == h.Phase) && (o.Since.IsZero() || !h.Updated.Before(o.Since)) && (o.Until.IsZero() || !h.Updated.After(o.Until))
}

// query converts the options to an index query.
func (o *ListOptions) query() heads.Query {
	q := heads.Query{Prefix: o.Prefix, Label: o.Label, Phase: o.Phase, Deleted: o.Deleted, Since: math.MinInt64, Until: math.MaxInt64}
	if !o.Since.IsZero() {
		q.Since = micros(o.Since)
	}
	if !o.Until.IsZero() {
		q.Until = micros(o.Until)
	}
	return q
}

func (db *DB) list(ctx context.Context, k *kind, o ListOptions, yield func(Head, error) bool) {
	(&listing{db: db, kind: k, o: o, size: listPage}).all(ctx, yield)
}

// listPage is how many heads List reads from the engine at a time.
const listPage = 256

// listing holds the state of one List call.
type listing struct {
	db     *DB
	kind   *kind
	o      ListOptions
	inPlay bool // only machines that are not in a final phase
	soFar  bool // do not wait for a survey; see inPlaySoFar

	index *heads.Index // nil if all heads are read
	play  bool         // index contains only the machines in play
	query heads.Query
	size  int    // the page size
	last  string // the last ID of the previous page, or its key if all heads are read
	page  []listed
}

// listed is a machine in the current page of a listing. Whether it matches the filters may not be
// known yet; see pending.
type listed struct {
	Head
	problem error
	unasked bool // Kind.Labels must be called to find out whether it has the wanted label
	upcast  bool // Head.Phase was stored by an older version, and must be recomputed
	without bool // it does not match after all, and is skipped
}

// pending reports whether the machine's state must be rebuilt, to compute its phase or labels,
// before the machine can be listed.
func (m *listed) pending() bool { return m.unasked || m.upcast }

// has reports whether a machine matches, apart from its labels.
func (l *listing) has(h *Head) bool { return l.o.has(h) && !(l.inPlay && l.kind.final[h.Phase]) }

// all yields the machines, followed by the error that ended the list, if any.
func (l *listing) all(ctx context.Context, yield func(Head, error) bool) {
	if err := l.run(ctx, yield); err != nil {
		yield(Head{}, outwardf("list %s: %w", l.kind.name, err))
	}
}

// run yields the machines. It returns an error that ends the list.
func (l *listing) run(ctx context.Context, yield func(Head, error) bool) error {
	if l.o.Label != "" && l.kind.labels == nil {
		return fmt.Errorf("%w: cannot filter by label: the kind has no Labels function, or is not registered", ErrUnsupported)
	}
	if err := l.begin(ctx); err != nil {
		return err
	}
	for n, more := 0, true; more; {
		if l.db.closed.Load() {
			return ErrClosed
		}
		var err error
		l.page = l.page[:0]
		if l.index != nil {
			more, err = l.find(ctx)
		} else {
			more, err = l.scan(ctx)
		}
		for i := range l.page {
			m := &l.page[i]
			if m.pending() && err == nil {
				ahead := l.page[i:]
				if l.o.Limit > 0 && l.o.Label == "" && l.o.Phase == "" { // All of them will be listed.
					ahead = ahead[:min(len(ahead), l.o.Limit-n)]
				}
				err = l.ask(ctx, ahead)
			}
			if m.pending() { // err is set
				break
			}
			if m.without {
				continue
			}
			if n++; !yield(m.Head, m.problem) || n == l.o.Limit {
				return nil
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *listing) begin(ctx context.Context) (err error) {
	o := &l.o
	if o.Limit > 0 && (o.Deleted || o.indexed()) { // Few heads will be filtered out.
		l.size = min(l.size, o.Limit)
	}
	k := l.kind
	if l.inPlay || o.Phase != "" && !k.final[o.Phase] && !o.Deleted && !k.heads.inUse() {
		l.index, err = l.playIndex(ctx)
		l.play = l.index != nil
	}
	if l.index == nil && err == nil && o.indexed() && k.machines != noMachines {
		l.index, err = k.heads.get(ctx, l.db, k)
	}
	if l.index != nil || err != nil {
		l.query, l.last = o.query(), o.After
		return err
	}
	if o.indexed() {
		l.size = listPage
	}
	if o.After != "" {
		l.last = l.kind.keyOf(o.After)
	}
	return nil
}

// playIndex returns the index of the machines in play, or nil if the kind has none.
func (l *listing) playIndex(ctx context.Context) (*heads.Index, error) {
	for {
		if l.db.closed.Load() {
			return nil, ErrClosed
		}
		s, err := l.db.playSetOf(ctx, l.kind)
		if s == nil {
			return nil, err
		}
		if l.soFar {
			return s.index, nil
		}
		if err := l.db.awaitSurvey(ctx, l.kind, s); err != nil {
			return nil, err
		}
		if !s.isPartial() || l.kind.play.set.Load() == s { // Otherwise the set has been replaced.
			return s.index, nil
		}
	}
}

// scan fills l.page by reading the next stored heads in key order, without an index. It reports
// whether more heads may follow.
func (l *listing) scan(ctx context.Context) (more bool, err error) {
	n := 0
	err = l.db.eng.Scan(ctx, l.kind.keyOf(l.o.Prefix), l.last, l.size, func(key string, stored engine.Head) error {
		n++
		l.last = key
		l.add(key, &stored)
		return nil
	})
	return n == l.size, err
}

// find fills l.page with the help of the index. It asks the index for the next IDs that match the
// query, and reads the stored heads of those machines. It reports whether more IDs may follow.
func (l *listing) find(ctx context.Context) (more bool, err error) {
	ids := l.index.Find(&l.query, l.last, l.last != "", l.size)
	if len(ids) == 0 {
		return false, nil
	}
	l.last = ids[len(ids)-1]
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = l.kind.keyOf(id)
	}
	if l.play {
		return len(ids) == l.size, l.db.headsOf(ctx, keys, l.add)
	}
	return len(ids) == l.size, l.kind.heads.followed.headsOf(ctx, l.db, keys, l.add)
}

// add adds a machine to the page, unless its stored head shows that it does not match.
func (l *listing) add(key string, stored *engine.Head) {
	_, id, _ := splitKey(key)
	var h record.Head
	err := stored.Err
	if err == nil {
		err = h.Parse(stored.Bytes, key)
	}
	if err != nil {
		l.page = append(l.page, listed{Head: Head{Kind: l.kind.name, ID: id}, problem: corrupt(l.kind, id, "head", stored.Seq, err)})
		return
	}
	m := listed{Head: publicHead(l.kind, id, stored.Seq, &h)}
	m.Pos = stored.Pos
	values := l.kind.valuesOf(id, &h)
	m.Phase, m.upcast = values.phase, values.noPhase
	anyPhase := l.o
	anyPhase.Phase = ""
	if !m.upcast && !phaseKnown(l.kind, &h) {
		l.learnPhase(&m.Head)
	}
	if !anyPhase.has(&m.Head) || !m.upcast && !l.has(&m.Head) {
		return
	}
	if l.o.Label != "" {
		if m.unasked = values.noLabel; !m.unasked && !slices.Contains(values.labels, l.o.Label) {
			return
		}
	}
	l.page = append(l.page, m)
}

// headsOf calls fn with the stored head for each of keys, which must be sorted. It skips machines
// that do not exist.
func (db *DB) headsOf(ctx context.Context, keys []string, fn func(key string, stored *engine.Head)) error {
	if r, ok := contract.As[engine.HeadReader](db.eng); ok {
		return r.Heads(ctx, keys, func(key string, stored engine.Head) error {
			fn(key, &stored)
			return nil
		})
	}
	for _, key := range keys {
		stored, err := db.logAt(key).Head(ctx)
		switch {
		case errors.Is(err, engine.ErrDamaged), errors.Is(err, keystore.ErrNoKey):
			stored.Err = err
		case err != nil:
			return err
		case stored.Number == 0:
			continue
		}
		fn(key, &stored)
	}
	return nil
}

// ask calls resolve, concurrently, for each of the machines that is pending, and updates those
// elements of machines.
func (l *listing) ask(ctx context.Context, machines []listed) error {
	var pending []*listed
	for i := range machines {
		if machines[i].pending() {
			pending = append(pending, &machines[i])
		}
	}
	if l.o.Label != "" { // Kind.Labels runs in other goroutines, which cannot detect a callback.
		if err := l.db.callbacks.Check(); err != nil {
			return err
		}
	}
	if len(pending) > listPage/2 {
		l.kind.survey.listing.Store(true)
	}
	return parallel.Do(ctx, runtime.GOMAXPROCS(0), len(pending), func(i int) (listed, error) {
		return l.resolve(ctx, *pending[i])
	}, func(i int, m listed, err error) error {
		if err == nil {
			*pending[i] = m
		}
		return err
	})
}

// resolve rebuilds a pending machine to compute its phase and labels. It returns m updated, with
// m.without set if the machine does not match the filters.
func (l *listing) resolve(ctx context.Context, m listed) (listed, error) {
	h, labels, err := l.db.derive(ctx, l.kind, m.ID)
	switch {
	case err == nil:
		if m.upcast {
			m.Head = h
		}
	case !unreadable(err) && !errors.Is(err, ErrNotFound):
		return m, err
	}
	if m.upcast { // If the machine cannot be rebuilt, its stored phase counts.
		l.learnPhase(&m.Head)
		m.without = !l.has(&m.Head)
	}
	if m.unasked && !m.without {
		if damaged(err) {
			return listed{Head: Head{Kind: m.Kind, ID: m.ID}, problem: err}, nil
		} else if unreadable(err) {
			l.db.warnUnlabeled(l.kind, m.ID, err)
		}
		m.without = !slices.Contains(labels, l.o.Label)
		if l.index != nil {
			l.index.Asked(m.ID, labels)
		}
	}
	m.upcast, m.unasked = false, false
	return m, nil
}

// learnPhase tells the index the phase that the current version computes for an unmigrated machine,
// so that later queries can filter on it.
func (l *listing) learnPhase(h *Head) {
	if l.index != nil {
		l.index.SetPhase(h.ID, h.Phase)
	}
}
