// Package heads finds machines by their heads. [Scan] and [Lookup] read and parse the stored heads.
// An [Index] searches them in memory, by label, phase, and the time of the latest record.
package heads

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Head is the information that an Index keeps about a machine.
type Head struct {
	ID       string
	Phase    string
	Deleted  bool
	Updated  int64 // microseconds since 1970
	Labels   []string
	Unasked  bool // the labels are not known
	AnyPhase bool // the phase is not known, so the machine matches every phase until SetPhase
	Finished bool // with AnyPhase: until then, it does not match the phase of a Query with InPlay
}

// Index holds the heads of one kind's machines, ordered by ID. It is only a hint: a [Query] may
// return machines that do not match, but never misses one that does. An Index is safe for
// concurrent use.
//
// A machine takes about 65 bytes plus its key. Each of its labels adds 25 bytes if many machines
// share the label, 60 if ten do, and 230 if the label is unique. For example, a million machines
// take 175 MB if each has two labels, and one of the two names a player who is in ten games.
type Index struct {
	mu      sync.RWMutex
	all     list
	labels  map[string]*list
	unasked list // machines whose labels are not known
	unsure  list // machines about which nothing is known

	size      atomic.Int64 // machines in all
	anyPhases atomic.Bool  // a head with AnyPhase has been added

	begun int64 // when New was called, in the units of a stamp
}

// New returns an empty index. now is in Unix microseconds; the index can distinguish times up to
// four years before or after it.
func New(now int64) *Index {
	return &Index{all: list{all: true}, labels: map[string]*list{}, begun: now >> unit}
}

// Len returns the number of machines in the index.
func (x *Index) Len() int { return int(x.size.Load()) }

// Put records the latest head of a machine.
func (x *Index) Put(h *Head) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.stampOf(h)
	if p, i, found := x.all.find(h.ID); found {
		if piece := &x.all.pieces[p]; x.isSet(piece.sets[i], h) { // most writes do not change the labels
			if piece.stamps[i] != s {
				piece.set(i, s)
				for _, l := range piece.sets[i] {
					l.put(h.ID, s)
				}
			}
			return
		}
	}
	x.putAs(h.ID, s, x.set(h.Labels, h.Unasked))
}

// Remove removes a machine, if it is in the index.
func (x *Index) Remove(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set, found := x.all.setOf(id)
	if !found {
		return
	}
	for _, l := range set {
		x.leave(l, id)
	}
	x.all.remove(id)
	x.size.Add(-1)
}

// Doubt marks a machine's head as unknown, so that every Query returns the machine until the next
// Put.
func (x *Index) Doubt(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s, set := stamp{}, []*list(nil)
	if p, i, found := x.all.find(id); found {
		s, set = x.all.pieces[p].stamps[i], x.all.pieces[p].sets[i]
	}
	if !slices.Contains(set, &x.unsure) {
		x.putAs(id, s, append(slices.Clone(set), &x.unsure))
	}
}

// Asked records the labels that the caller has computed for a machine whose labels were unknown
// when it was added (see Head.Unasked). It does nothing if the labels have become known in the
// meantime.
func (x *Index) Asked(id string, labels []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p, i, found := x.all.find(id); found && slices.Equal(x.all.pieces[p].sets[i], []*list{&x.unasked}) {
		x.putAs(id, x.all.pieces[p].stamps[i], x.set(labels, false))
	}
}

// SetPhase sets the phase of a machine whose phase is still unknown.
func (x *Index) SetPhase(id, phase string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p, i, found := x.all.find(id); found && x.all.pieces[p].stamps[i].phaseUnknown() {
		piece := &x.all.pieces[p]
		x.putAs(id, stamp{piece.stamps[i].time, phaseOf(phase)}, piece.sets[i])
	}
}

// putAs stores the stamp s for a machine, adds the machine to the lists in set, and removes it from
// the other lists that it was in. The machine always stays in x.all.
func (x *Index) putAs(id string, s stamp, set []*list) {
	old, found := x.all.setOf(id)
	if !found {
		x.size.Add(1)
	}
	for _, l := range old {
		if !slices.Contains(set, l) {
			x.leave(l, id)
		}
	}
	for _, l := range set {
		l.put(id, s)
	}
	p, i := x.all.put(id, s)
	piece := &x.all.pieces[p]
	piece.sets[i] = set
}

func (x *Index) leave(l *list, id string) {
	l.remove(id)
	if len(l.pieces) == 0 && l.label != "" {
		delete(x.labels, l.label)
	}
}

// set returns the list for each of the labels, in the same order, and creates the missing lists. If
// unasked is true, it returns only the list of machines whose labels are not known.
func (x *Index) set(labels []string, unasked bool) []*list {
	if unasked {
		return []*list{&x.unasked}
	}
	if len(labels) == 0 {
		return nil
	}
	set := make([]*list, len(labels))
	for i, label := range labels {
		set[i] = x.labels[label]
		if set[i] == nil {
			label = strings.Clone(label)
			set[i] = &list{label: label}
			x.labels[label] = set[i]
		}
	}
	return set
}

// isSet reports whether set contains exactly the lists that a machine with this head belongs to.
func (x *Index) isSet(set []*list, h *Head) bool {
	if h.Unasked {
		return len(set) == 1 && set[0] == &x.unasked
	}
	return slices.EqualFunc(set, h.Labels, func(l *list, label string) bool { return l.label == label })
}

// Query selects machines.
type Query struct {
	Prefix       string // prefix of the IDs
	Label, Phase string // empty matches any
	Deleted      bool   // include deleted machines
	InPlay       bool   // see Head.Finished
	Since, Until int64  // Since <= Updated <= Until
}

// Find returns up to n matching IDs in order, starting at from, or just after it if after is true.
// It returns fewer than n only if there are no more.
func (x *Index) Find(q *Query, from string, after bool, n int) []string {
	if from < q.Prefix {
		from, after = q.Prefix, false
	}
	begin := place{from, after, q.Prefix}
	matching := func(phase uint32) (ids, unasked []string) {
		f := x.filter(q, phase)
		if q.Label == "" {
			return x.search(func() *list { return &x.all }, &f, begin, n), nil
		}
		// SetPhase and Asked move machines from unknown to known, so the unknown ones are read
		// first.
		unasked = x.search(func() *list { return &x.unasked }, &f, begin, n)
		return x.search(func() *list { return x.labels[q.Label] }, &f, begin, n), unasked
	}
	more := x.search(func() *list { return &x.unsure }, &everything, begin, n)
	for _, phase := range x.unknownPhases(q) {
		ids, unasked := matching(phase)
		more = slices.Concat(more, ids, unasked)
	}
	ids, unasked := matching(phaseOf(q.Phase))
	more = append(more, unasked...)
	if len(more) == 0 {
		return ids
	}
	ids = append(ids, more...)
	slices.Sort(ids)
	ids = slices.Compact(ids)
	return ids[:min(n, len(ids))]
}

// search returns up to n IDs that match f, starting from `at`. The callback `of` returns the list
// to search, or nil if that list does not exist. search releases the lock between batches, and so
// calls the callback again for each batch.
func (x *Index) search(of func() *list, f *filter, at place, n int) (ids []string) {
	for more := true; more && len(ids) < n; {
		x.mu.RLock() // relock for each batch, so that writers are not starved
		if l := of(); l == nil {
			more = false
		} else {
			ids, at, more = l.search(f, ids, at, n)
		}
		x.mu.RUnlock()
	}
	return ids
}

// stamp is the compact form of a head that searches examine. It is lossy: the time is rounded and
// the phase is hashed, so different heads can have the same stamp.
type stamp struct {
	time  uint32 // see timeOf
	phase uint32 // hash of the phase; the lowest bit is set if the machine is deleted
}

func (x *Index) stampOf(h *Head) stamp {
	s := stamp{x.timeOf(h.Updated), phaseOf(h.Phase)}
	if h.AnyPhase {
		s.phase = anyPhase
		if h.Finished {
			s.phase = anyFinished
		}
		x.anyPhases.Store(true)
	}
	if h.Deleted {
		s.phase |= 1
	}
	return s
}

// timeOf converts a time to the form that stamps use, in units of 2^16 microseconds, or about a
// fifteenth of a second. The index's creation time maps to the middle of the uint32 range.
func (x *Index) timeOf(micros int64) uint32 {
	return uint32(min(max(micros>>unit-x.begun+1<<31, 0), math.MaxUint32))
}

const unit = 16

// The values of stamp.phase for a machine whose phase is not known. phaseOf never returns them.
const (
	anyPhase    = 2
	anyFinished = 4 // with Head.Finished
)

func (s stamp) phaseUnknown() bool { return s.phase == anyPhase || s.phase == anyFinished }

// unknownPhases returns the values of stamp.phase that match q in addition to the hash of q.Phase.
func (x *Index) unknownPhases(q *Query) []uint32 {
	switch {
	case q.Phase == "" || !x.anyPhases.Load():
		return nil
	case q.InPlay:
		return []uint32{anyPhase}
	}
	return []uint32{anyPhase, anyFinished}
}

func phaseOf(phase string) uint32 {
	h := uint32(2166136261) // FNV-1a
	for i := range len(phase) {
		h = (h ^ uint32(phase[i])) * 16777619
	}
	return max((h^h>>16)&^1, anyFinished+2)
}

// filter is a Query in a form that can be compared with stamps.
type filter struct {
	low, span   uint32 // the time range
	phase, care uint32 // the phase hash, and a mask of the bits to compare
	classes     uint64 // bit set of the matching phase classes
}

// filter returns the filter for q. If q selects a phase, the filter matches the stamps whose phase
// hash equals the argument phase.
func (x *Index) filter(q *Query, phase uint32) filter {
	f := filter{low: x.timeOf(q.Since)}
	if high := x.timeOf(q.Until); high >= f.low {
		f.span = high - f.low
	} else {
		f.low, f.span = math.MaxUint32, 0 // match nothing
	}
	if !q.Deleted {
		f.care = 1
	}
	if q.Phase != "" {
		f.phase = phase
		f.care |= ^uint32(1)
	}
	for class := range uint32(64) {
		if (class^f.phase)&f.care&63 == 0 {
			f.classes |= 1 << class
		}
	}
	return f
}

func (f *filter) matches(s stamp) bool {
	return s.time-f.low <= f.span && (s.phase^f.phase)&f.care == 0
}

// mayMatch reports whether the summary of p allows that one of its stamps matches.
func (f *filter) mayMatch(p *piece) bool {
	return p.classes&f.classes != 0 && p.high >= f.low && p.low <= f.low+f.span
}

var everything = filter{span: math.MaxUint32, classes: math.MaxUint64}
