package savepoint

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/parallel"
	"github.com/liap-tui/savepoint/internal/record"
)

// List, RunTimers and retention read a machine's phase and labels from its stored head. If
// Kind.Phase or Kind.Labels changes without a new version, the stored values are out of date, and
// the head is called stale. Only the machine's state can reveal that, so the head is compared with
// the state whenever the latest state is rebuilt.
//
// Stale heads are reported, not repaired. A process that only reads a machine must not change it:
// the process may be a faulty release, or may share the store with a release that computes
// different values.

const (
	staleLogged = 10  // stale machines that are logged per kind
	keepChecks  = 128 // rebuilds that are checked per kind of package keep; see checkRebuilt

	sampleAfter    = 5 * time.Second // delay from Register to sampleStale
	sampleHeads    = 4096            // heads from which the sample is chosen
	samplePerPhase = 8
	sampleSize     = 64
)

// staleHeads tracks the machines of one kind that are known to have a stale head. A head is stale
// if its stored phase or labels differ from what Kind.Phase or Kind.Labels now returns.
type staleHeads struct {
	watching atomic.Bool // set once Register has corrected the phases that a rollback left
	rebuilds sampler
	count    atomic.Int64 // len(byID)

	mu     sync.Mutex
	byID   map[string]listedAs
	found  int    // machines ever added to byID
	latest string // describes the last one
}

// listedAs is the phase and the labels that a machine's head should contain after record seq.
type listedAs struct {
	seq    uint64
	phase  string
	labels []string // nil if they are unknown
}

// problem describes how h differs from l and how to fix that. It returns "" if h is up to date.
func (l *listedAs) problem(k *kind, h *record.Head) string {
	var found []string
	remedy := "if Labels was changed, raise the minor version in Kind.Version"
	if h.Phase != l.phase {
		found = append(found, fmt.Sprintf("the stored phase is %q, but Phase returns %q", h.Phase, l.phase))
		remedy = "if Phase was changed, raise Kind.Version, add a migration whose Up may return its argument, and call Migrate"
	}
	if l.labels != nil && labelsKnown(k, h) && !slices.Equal(h.Labels, l.labels) {
		found = append(found, fmt.Sprintf("the stored labels are %q, but Labels returns %q", h.Labels, l.labels))
	}
	if found == nil {
		return ""
	}
	return strings.Join(found, "; ") + ": " + remedy
}

// listedAs computes the phase and labels that the head h should contain. *st is the state after
// record seq. It calls Kind.Labels only if h has stored labels to compare the result with.
func (db *DB) listedAs(k *kind, id string, seq uint64, h *record.Head, st *any) (l listedAs, err error) {
	if k.patched != nil { // The document contains what the functions returned when it was saved.
		if st, err = k.redescribed(*st); err != nil {
			return l, err
		}
	}
	l.seq = seq
	if l.phase, err = db.phaseOfRebuilt(k, id, st); err == nil && k.labels != nil && labelsKnown(k, h) {
		l.labels, _ = db.labelsOfState(k, id, st) // If it fails, the next write reports that.
	}
	return l, err
}

// redescribed returns a copy of st, a state of package keep, with an up-to-date phase and labels.
// Package keep stores those values inside the state, so redescribed decodes the game and encodes it
// again, as the current code would save it.
func (k *kind) redescribed(st any) (*any, error) {
	enc, err := k.encode(k.value(st))
	if err == nil {
		enc, err = k.patched.Normalize(k.shown(enc))
	}
	if err == nil {
		st, err = k.decode(enc)
	}
	return &st, err
}

// listedByState reports whether the kind has a Phase or a Labels function.
func (k *kind) listedByState() bool { return k.phases || k.labels != nil }

// canBeStale reports whether h could be a stale head: List uses the phase or labels in h as they
// are stored, although Kind.Phase or Kind.Labels might now return something else.
func canBeStale(k *kind, h *record.Head) bool {
	return (k.listedByState() || h.Phase != "") && !h.Deleted && !k.upcasts(h.Version) && !k.untyped()
}

// checkRebuilt checks whether the phase and labels in a machine's head agree with r, its freshly
// rebuilt latest state. For package keep, the check costs an extra decoding and encoding of the
// game, so only the kind's first keepChecks rebuilds are checked.
func (db *DB) checkRebuilt(k *kind, id string, r *rebuiltState) {
	db.checkDerived(k, id, &r.latest, &r.st)
	if k.stale.watching.Load() && canBeStale(k, &r.latest) && (k.patched == nil || k.stale.rebuilds.first(keepChecks)) {
		db.checkHead(k, id, r.seq, &r.latest, &r.st)
	}
}

// checkHead compares the phase and labels in a stored head h with the values computed from *st, the
// state after the machine's latest record seq. It updates k.stale accordingly. It returns a
// description of the difference, or "" if there is none.
func (db *DB) checkHead(k *kind, id string, seq uint64, h *record.Head, st *any) string {
	if !canBeStale(k, h) {
		return ""
	}
	want, err := db.listedAs(k, id, seq, h, st)
	if err != nil {
		return ""
	}
	problem := want.problem(k, h)
	if problem == "" {
		k.stale.remove(id, func(l listedAs) bool { return l.seq <= seq })
		return ""
	}
	db.kinds.stale.Store(true)
	if n := k.stale.add(id, want, fmt.Sprintf("%s %q: %s", k.name, id, problem)); n > 0 && n <= staleLogged {
		db.log.Error("a machine's stored phase or labels differ from what Kind.Phase and Kind.Labels now compute: Store.List is stale, and timers and retention may be wrong, for this machine and possibly others of its kind", "kind", k.name, "id", id, "problem", problem)
	}
	// The machine is not locked, so a write may have replaced h before the entry was added.
	if now, err := db.logAt(k.keyOf(id)).Head(db.background); err == nil {
		k.stale.follow(k, id, now.Seq, now.Bytes)
	}
	return problem
}

// add records that a machine has a stale head. It returns the number of stale machines found so
// far, or 0 if this machine was already recorded.
func (s *staleHeads) add(id string, want listedAs, description string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[string]listedAs{}
	}
	_, known := s.byID[id]
	s.byID[strings.Clone(id)], s.latest = want, description
	if known {
		return 0
	}
	s.count.Add(1)
	s.found++
	return s.found
}

// remove forgets a stale machine if fixed returns true for its entry.
func (s *staleHeads) remove(id string, fixed func(listedAs) bool) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, ok := s.byID[id]; ok && fixed(l) {
		delete(s.byID, id)
		s.count.Add(-1)
	}
}

// follow removes a machine from s if its new stored head, at seq, is no longer known to be stale.
// head is empty for a purged machine.
func (s *staleHeads) follow(k *kind, id string, seq uint64, head []byte) {
	s.remove(id, func(l listedAs) bool {
		var h record.Head
		return seq != l.seq || h.Parse(head, k.keyOf(id)) != nil || l.problem(k, &h) == ""
	})
}

// staleMachines returns the number of stale machines, and a description for each affected kind.
func (db *DB) staleMachines() (total int, problems []string) {
	kinds, _ := db.kinds.named(nil) // named fails only for an unknown name.
	for _, k := range kinds {
		k.stale.mu.Lock()
		if n := len(k.stale.byID); n > 0 {
			total += n
			problems = append(problems, fmt.Sprintf("List is stale for at least %d machines, last found for %s", n, k.stale.latest))
		}
		k.stale.mu.Unlock()
	}
	slices.Sort(problems)
	return total, problems
}

// sampleStale checks a few machines in each stored phase soon after Register, so that stale heads
// are noticed even if no machine is loaded. The background verification checks the rest later.
func (db *DB) sampleStale(ctx context.Context, k *kind) {
	if pace.Rest(ctx, sampleAfter) != nil {
		return
	}
	var ids []string
	perPhase := map[string]int{}
	err := db.eng.Scan(ctx, k.keyOf(""), "", sampleHeads, func(key string, stored engine.Head) error {
		var h record.Head
		if stored.Err == nil && h.Parse(stored.Bytes, key) == nil && (canBeStale(k, &h) || k.derivedIn(&h) != nil) && perPhase[h.Phase] < samplePerPhase && len(ids) < sampleSize {
			_, id, _ := splitKey(key)
			ids = append(ids, id)
			perPhase[h.Phase]++
		}
		return nil
	})
	for i := 0; i < len(ids) && err == nil; i++ {
		start := time.Now()
		db.checkStored(ctx, k, ids[i])
		err = pace.Rest(ctx, pace.Share(time.Since(start), 2))
	}
}

// checkStored rebuilds a machine, bypassing the cache, to check whether its head is stale. It
// ignores errors, which the calls that need the machine will report.
func (db *DB) checkStored(ctx context.Context, k *kind, id string) {
	_ = parallel.Contain(func() error {
		r, err := db.reach(ctx, k, id, Latest())
		if err == nil && k.patched != nil { // For other kinds, the rebuild has already called checkHead.
			db.checkHead(k, id, r.seq, &r.latest, &r.st)
		}
		return err
	})
}
