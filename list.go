package savepoint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/heads"
	"github.com/liap-tui/savepoint/internal/parallel"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/keystore"
)

// ListOptions say which machines to list: those to which all of it applies.
type ListOptions struct {
	Prefix  string // only ids that start with it
	After   string // only ids greater than it: the last id of the page before
	Limit   int    // at most this many; 0 = all
	Deleted bool   // deleted machines too
	Label   string // only machines that have it; see [Kind.Labels]
	// Phase selects the machines whose Head.Phase it is. Deleted machines keep the phase and the
	// labels that they were stored with.
	Phase        string
	Since, Until time.Time // Since <= Head.Updated <= Until
}

// List returns the heads of the kind's machines, ordered by the bytes of their ids (unless they are hidden, see Options.HideIDs),
// as they are on disk: queued writes are not seen, and those that have returned are. A machine whose head cannot be read
// yields an error and a Head with only Kind and ID, whatever is asked for, and the list continues
// after it. That error is a *CorruptError, or matches ErrNewer or keystore.ErrNoKey. An error that
// ends the list comes with the zero Head.
//
// A List with a Phase that is not in Kind.Final, such as a lobby, does not depend on the number of
// finished machines: a kind with 1,000 or more of them keeps an index of the others in the store.
// Such a List may omit the errors about finished machines. With 25,000 machines or more, it may also
// omit a finished one that a new migration reopens, until background work has found the first.
//
// Any other List with a Label, a Phase, Since or Until uses an index of all machines in memory. The
// first one builds it by reading all heads, which takes a few seconds for a million. It needs 100
// to 200 bytes per machine and some CPU time at each write; a program that never lists in this way
// does not have it. If other processes write to the store, each List first reads the heads that they
// have changed, or all heads if the engine is not an [engine.ChangeTracker].
//
// List reports the same phase and labels as the current version of the kind computes. So it rebuilds
// a machine that an older version wrote, if it needs values that a version bump may have changed.
// For a kind with 1,000 machines or more the results are stored, and computed in the background
// beforehand; otherwise each process computes them once. If Kind.Phase or Kind.Labels changes
// without a new version, List uses the stored values; [Store.Verify] and [DB.Health] report that.
func (s *Store[S]) List(ctx context.Context, o ListOptions) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) { s.db.list(ctx, s.kind, o, yield) }
}

// List is [Store.List] for any kind. It need not be registered unless a Label is asked for; then each List reads all heads.
func (db *DB) List(ctx context.Context, kind string, o ListOptions) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) { db.list(ctx, db.kinds.any(kind), o, yield) }
}

// indexed reports whether the heads that match are found by the index.
func (o *ListOptions) indexed() bool {
	return o.Label != "" || o.Phase != "" || !o.Since.IsZero() || !o.Until.IsZero()
}

// has reports whether a machine is to be listed, apart from its label.
func (o *ListOptions) has(h *Head) bool {
	return (o.Deleted || !h.Deleted) && (o.Phase == "" || o.Phase == h.Phase) && (o.Since.IsZero() || !h.Updated.Before(o.Since)) && (o.Until.IsZero() || !h.Updated.After(o.Until))
}

// query returns what finds the machines in the index.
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

// listing is a List.
type listing struct {
	db     *DB
	kind   *kind
	o      ListOptions
	inPlay bool // only machines that are not in a final phase
	soFar  bool // do not wait for a survey; see inPlaySoFar

	index *heads.Index // nil if all heads are read
	play  bool         // index contains only the machines in play
	query heads.Query
	size  int    // of a page
	last  string // id of the last machine of the page before, or key if all heads are read
	page  []listed
}

// listed is a machine that may be listed.
type listed struct {
	Head
	problem error
	unasked bool // Kind.Labels has to be called to find out whether it has the label
	upcast  bool // Head.Phase is as an older version stored it
	without bool // it turned out not to match
}

// pending reports whether the machine's state is needed before it can be listed.
func (m *listed) pending() bool { return m.unasked || m.upcast }

// has reports whether a machine matches, apart from its labels.
func (l *listing) has(h *Head) bool { return l.o.has(h) && !(l.inPlay && l.kind.final[h.Phase]) }

// all yields the machines, and then the error that has ended the list, if any.
func (l *listing) all(ctx context.Context, yield func(Head, error) bool) {
	if err := l.run(ctx, yield); err != nil {
		yield(Head{}, outwardf("list %s: %w", l.kind.name, err))
	}
}

// run yields the machines. It returns an error that ends the list.
func (l *listing) run(ctx context.Context, yield func(Head, error) bool) error {
	if l.o.Label != "" && l.kind.labels == nil {
		return fmt.Errorf("%w: the kind has no Labels, or is not registered", ErrUnsupported)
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
	if o.Limit > 0 && (o.Deleted || o.indexed()) { // few are left out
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

// scan reads the next page of all heads.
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

// find reads the heads of the next page that the index has found.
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

// add adds a machine to the page, unless its stored head says that it is not to be listed.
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

// headsOf calls fn with the stored heads of machines, whose keys are in their order. It leaves out those that do not exist.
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

// ask computes the phases and labels that the stored heads of some machines do not provide.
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

// resolve completes a pending machine and decides whether it matches.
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

// learnPhase passes the phase of an unmigrated machine to the index.
func (l *listing) learnPhase(h *Head) {
	if l.index != nil {
		l.index.SetPhase(h.ID, h.Phase)
	}
}

const maxLabels = 64 // of a machine

// checkLabels returns the labels in order, each once, or why they cannot be stored.
func checkLabels(labels []string) ([]string, error) {
	labels = slices.Compact(slices.Sorted(slices.Values(labels)))
	if len(labels) > maxLabels {
		return nil, fmt.Errorf("%w: Labels returns %d labels, more than %d", ErrTooLarge, len(labels), maxLabels)
	}
	for _, l := range labels {
		if err := checkName(l); err != nil {
			return nil, fmt.Errorf("the function Labels returns %.60q: %w", l, err)
		}
	}
	if labels == nil {
		labels = []string{} // they are known: there are none
	}
	return labels, nil
}

// label puts the labels of the state into the draft's head. They are unknown, and the program is asked when somebody looks for them, where the kind has no Labels or
// another version has written the state, and where Labels fails on a state that was there before: this write is not to blame.
func label(d *draft) error {
	k := d.m.kind
	d.h.Labels, d.h.Derived = nil, nil
	if k.labels == nil || d.m.live == nil || d.h.Version != k.packed {
		return nil
	}
	var err error
	d.h.Labels, err = d.db.labelsOfState(k, d.m.id, &d.m.live)
	if !d.state.touched || d.h.Deleted {
		return nil
	}
	return err
}

// labelsOfState calls Kind.Labels for a state, which it must not modify.
func (db *DB) labelsOfState(k *kind, id string, st *any) (labels []string, err error) {
	err = db.readOnly(k, id, st, "Labels", func(st any) (err error) {
		labels, err = k.labels(st)
		return err
	})
	return labels, err
}

// headIndex is the index of a kind's machines. It is in memory, made from the stored heads when a List needs it first, and a hint: what counts is the stored head.
type headIndex struct {
	reading callback.Lock // held while the heads are read
	upTo    string        // the key of the last one
	made    atomic.Pointer[heads.Index]
	known   atomic.Bool // all were read

	followed followedIndex // used instead if other processes write
}

// inUse reports whether a List has already paid for the index.
func (i *headIndex) inUse() bool { return i.known.Load() || i.followed.started.Load() > 0 }

// get returns the index when it has all machines. If ctx ends before, the next call goes on.
func (i *headIndex) get(ctx context.Context, db *DB, k *kind) (*heads.Index, error) {
	if db.othersWrite() {
		return i.followed.get(ctx, db, k)
	}
	if i.known.Load() {
		return i.made.Load(), nil
	}
	if err := i.reading.Acquire(ctx, db.callbacks, callback.Call); err != nil {
		return nil, err
	}
	defer i.reading.Release()
	if i.known.Load() {
		return i.made.Load(), nil
	}
	x := i.made.Load()
	if x == nil {
		x = heads.New(db.opt.Now().UnixMicro())
		db.kinds.indexed.Store(true)
		i.made.Store(x) // from now on it follows what is stored
	}
	err := db.eng.Scan(ctx, k.keyOf(""), i.upTo, 0, func(key string, stored engine.Head) error {
		_, id, _ := splitKey(key)
		var h record.Head
		if stored.Err != nil || h.Parse(stored.Bytes, key) != nil {
			x.ReadDamaged(id)
		} else {
			x.Read(indexHead(k, id, &h))
		}
		i.upTo = key
		return nil
	})
	if err == nil {
		x.Complete()
		i.known.Store(true)
	}
	return x, err
}

// indexHead returns what an index needs to know about the machine with the stored head h.
func indexHead(k *kind, id string, h *record.Head) *heads.Head {
	v := k.valuesOf(id, h)
	out := &heads.Head{ID: id, Phase: v.phase, AnyPhase: v.noPhase, Deleted: h.Deleted, Updated: h.Active()}
	if k.labels != nil {
		out.Labels, out.Unasked = v.labels, v.noLabel
	}
	return out
}

// followHeads updates the indexes and the sets of stale heads after a Commit, before the writes
// return.
func (db *DB) followHeads(steps []engine.Step, results []engine.Result, err error) {
	defer db.countWrites(steps)
	if !db.kinds.indexed.Load() && !db.kinds.stale.Load() {
		return
	}
	for i := range steps {
		why := results[i].Err
		refused := why != nil && !errors.Is(why, engine.ErrInDoubt)
		if why == nil {
			why = err
		}
		if refused || errors.Is(why, engine.ErrNothingStored) {
			continue
		}
		for j := range steps[i].Writes {
			db.followHead(&steps[i].Writes[j], why != nil)
		}
	}
}

func (db *DB) followHead(w *engine.Write, doubt bool) {
	name, id, _ := db.kinds.machineOf(w.Machine)
	k := db.kinds.find(name)
	if k == nil {
		return
	}
	if !doubt {
		k.stale.follow(k, id, w.Seq, w.Head)
	}
	x, play := k.heads.made.Load(), k.play.set.Load()
	if x == nil && play == nil {
		return
	}
	purged, h := w.Purge && !doubt, new(record.Head)
	if doubt || purged || h.Parse(w.Head, w.Machine) != nil {
		h = nil
	}
	switch {
	case x == nil:
	case purged:
		x.Remove(id)
	case h == nil:
		x.Doubt(id)
	default:
		x.Put(indexHead(k, id, h))
	}
	if play == nil || db.othersWrite() && !purged { // The feed has the writes of all processes in order.
		return
	}
	// After a crash, the feed does not show which machines without records came into play.
	if play.follow(k, id, h, purged) && !k.strategy.keepsEvents() {
		db.savePlaySoon()
	}
}

// RevisionNaming says which name a revision gets besides its number. A revision is a
// state that a Save stores under Versioned. [AtRevisionName] finds it by its name.
type RevisionNaming uint8

// The ways to name revisions.
const (
	// SequentialRevisions have no name but their number.
	SequentialRevisions RevisionNaming = iota
	// SemanticRevisions are named major.minor.patch. major is the major number of the
	// kind's version; minor rises when the saved state has other fields or map keys than
	// the state before it; patch rises when only values differ.
	SemanticRevisions
	// TimestampRevisions are named by the time of the Save, in UTC with microseconds. If
	// the clock is not later than the name of the revision before, the name is one
	// microsecond later than that.
	TimestampRevisions
	// HashedRevisions are named by the first 128 bits of a SHA-256 over the content, in
	// 32 hex digits. Equal content has equal names, whatever the order in which maps were
	// encoded.
	HashedRevisions
)

// Revisions returns the revisions of a machine, oldest first, each as the head that the
// machine had after the Save. A revision is there as long as its record is, or the log
// starts at it; [Store.At] shows its state. Under other strategies there are none. The
// errors are those of [Store.Events].
func (s *Store[S]) Revisions(ctx context.Context, id string) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) { s.db.revisions(ctx, s.kind, id, yield) }
}

func (db *DB) revisions(ctx context.Context, k *kind, id string, yield func(Head, error) bool) {
	log := db.pagesOf(k, id, EventRange{})
	give := func(e *logEntry) error {
		return stopUnless(e.gap == nil && e.env.Revision == 0 || yield(revisionHead(log, e)))
	}
	log.check = func(error) error { // once, for the revision at the base
		if log.check = nil; !log.begun || log.head.Base == 0 || log.damage != nil {
			return nil
		}
		base, err := log.Snapshot(ctx, log.head.Base)
		if err != nil || base == nil || !base.Saved {
			return nil
		}
		return give(&logEntry{seq: base.Seq, env: record.Envelope{Time: base.Updated, Version: base.Version,
			To: base.Phase, Revision: base.Revision, RevisionName: base.RevisionName}})
	}
	_, err := db.awaitDurable(ctx, k, id)
	if err == nil {
		err = log.each(ctx, give)
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(Head{}, outwardf("revisions of %s %.60q: %w", k.name, id, err))
	}
}

// revisionHead returns the head after the record of a revision, or the entry's gap as the
// error.
func revisionHead(log *logPages, e *logEntry) (Head, error) {
	if e.gap != nil {
		return Head{Kind: log.kind.name, ID: log.id, Seq: e.gap.From}, e.gap
	}
	h := publicHead(log.kind, log.id, e.seq, &record.Head{Phase: e.env.To, Version: e.env.Version, Created: log.head.Created,
		Updated: e.env.Time, Revision: e.env.Revision, RevisionName: e.env.RevisionName})
	h.Pos = e.pos
	return h, nil
}
