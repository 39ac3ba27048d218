// Package heads finds machines by what their heads say: labels, phase, time of the newest record.
package heads

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Head is what an Index knows of a machine.
type Head struct {
	ID       string
	Phase    string
	Deleted  bool
	Updated  int64 // microseconds since 1970
	Labels   []string
	Unasked  bool // the labels are not known
	AnyPhase bool // the phase is not known, so the machine matches every phase until SetPhase
}

// Index has the heads of the machines of a kind, in the order of their ids. It is a hint: for a [Query] it may have too many machines, never too few. All methods may be
// called from several goroutines.
//
// A machine takes about 65 bytes and its key, and 25 bytes for each label that many have, 60 for one that ten have and 230 for one that no other has. So it is 175 MB for a million
// machines with two labels each, one of which is that of a player in ten games.
type Index struct {
	mu      sync.RWMutex
	all     list
	labels  map[string]*list
	unasked list // machines whose labels are not known
	unsure  list // machines of which nothing is known

	anyPhases atomic.Bool // a head with AnyPhase has been added

	begun int64 // the moment of New, in units of a stamp

	// changed are the machines that were changed while the stored heads are read: what was read of them may be older. Nil afterwards.
	changed map[string]struct{}
}

// New returns an index that gets the stored heads by Read, until Complete. now is in microseconds since 1970: times up to four years from it are told apart.
func New(now int64) *Index {
	return &Index{all: list{all: true}, labels: map[string]*list{}, begun: now >> unit, changed: map[string]struct{}{}}
}

// Read adds the head of a machine that was read from the store, unless there is a newer one.
func (x *Index) Read(h *Head) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, newer := x.changed[h.ID]; !newer {
		x.put(h)
	}
}

// ReadDamaged is Read for a head that cannot be read.
func (x *Index) ReadDamaged(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, newer := x.changed[id]; !newer {
		x.doubt(id)
	}
}

// Complete says that all stored heads were read.
func (x *Index) Complete() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changed = nil
}

// Put notes the newest head of a machine.
func (x *Index) Put(h *Head) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.change(h.ID)
	x.put(h)
}

// Remove notes that a machine does not exist any more.
func (x *Index) Remove(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.change(id)
	for _, l := range x.all.setOf(id) {
		x.leave(l, id)
	}
	x.all.remove(id)
}

// Doubt notes that nothing is known of a machine until the next Put: each Query finds it.
func (x *Index) Doubt(id string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.change(id)
	x.doubt(id)
}

// Asked sets the labels of a machine whose labels are still not known.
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
	if p, i, found := x.all.find(id); found && x.all.pieces[p].stamps[i].phase == anyPhase {
		piece := &x.all.pieces[p]
		x.putAs(id, stamp{piece.stamps[i].time, phaseOf(phase)}, piece.sets[i])
	}
}

func (x *Index) change(id string) {
	if x.changed != nil {
		x.changed[strings.Clone(id)] = struct{}{}
	}
}

func (x *Index) put(h *Head) {
	s := x.stampOf(h)
	if p, i, found := x.all.find(h.ID); found {
		if piece := &x.all.pieces[p]; x.isSet(piece.sets[i], h) { // as most writes leave it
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

func (x *Index) doubt(id string) {
	s, set := stamp{}, []*list(nil)
	if p, i, found := x.all.find(id); found {
		s, set = x.all.pieces[p].stamps[i], x.all.pieces[p].sets[i]
	}
	if !slices.Contains(set, &x.unsure) {
		x.putAs(id, s, append(slices.Clone(set), &x.unsure))
	}
}

// putAs brings a machine into the lists of a set, and out of those that it was in.
func (x *Index) putAs(id string, s stamp, set []*list) {
	for _, l := range x.all.setOf(id) {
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
	if l.remove(id); len(l.pieces) == 0 && l.label != "" {
		delete(x.labels, l.label)
	}
}

// set returns the lists that a machine with these labels belongs to, in the order of the labels.
func (x *Index) set(labels []string, unasked bool) []*list {
	if unasked {
		return []*list{&x.unasked}
	}
	if len(labels) == 0 {
		return nil
	}
	set := make([]*list, len(labels))
	for i, label := range labels {
		if set[i] = x.labels[label]; set[i] == nil {
			label = strings.Clone(label)
			set[i] = &list{label: label}
			x.labels[label] = set[i]
		}
	}
	return set
}

// isSet reports whether set has the lists that a machine with this head belongs to.
func (x *Index) isSet(set []*list, h *Head) bool {
	if h.Unasked {
		return len(set) == 1 && set[0] == &x.unasked
	}
	return slices.EqualFunc(set, h.Labels, func(l *list, label string) bool { return l.label == label })
}

// Query selects machines.
type Query struct {
	Prefix       string // of the ids
	Label, Phase string // empty = any
	Deleted      bool   // deleted machines too
	Since, Until int64  // Since <= Updated <= Until
}

// Find returns up to n ids from one on, or after it, in their order; fewer than n are all that there are.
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
		// SetPhase and Asked move machines from unknown to known, so the unknown ones are read first.
		unasked = x.search(func() *list { return &x.unasked }, &f, begin, n)
		return x.search(func() *list { return x.labels[q.Label] }, &f, begin, n), unasked
	}
	more := x.search(func() *list { return &x.unsure }, &everything, begin, n)
	if q.Phase != "" && x.anyPhases.Load() {
		ids, unasked := matching(anyPhase)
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

// search returns what a filter finds in a list, which may be nil.
func (x *Index) search(of func() *list, f *filter, at place, n int) (ids []string) {
	for more := true; more && len(ids) < n; {
		x.mu.RLock() // again and again, so that writes get their turn
		if l := of(); l == nil {
			more = false
		} else {
			ids, at, more = l.search(f, ids, at, n)
		}
		x.mu.RUnlock()
	}
	return ids
}

// stamp is what a head is searched by. Both parts may be the same for different heads.
type stamp struct {
	time  uint32 // see timeOf
	phase uint32 // a hash, and in the lowest bit whether the machine is deleted
}

func (x *Index) stampOf(h *Head) stamp {
	s := stamp{x.timeOf(h.Updated), phaseOf(h.Phase)}
	if h.AnyPhase {
		s.phase = anyPhase
		x.anyPhases.Store(true)
	}
	if h.Deleted {
		s.phase |= 1
	}
	return s
}

// timeOf returns a time in units of 2^16 microseconds, a fifteenth of a second. The index was made in the middle of its range.
func (x *Index) timeOf(micros int64) uint32 {
	return uint32(min(max(micros>>unit-x.begun+1<<31, 0), math.MaxUint32))
}

const unit = 16

// anyPhase is the hash of an unknown phase. phaseOf never returns it.
const anyPhase = 2

func phaseOf(phase string) uint32 {
	h := uint32(2166136261) // FNV-1a
	for i := range len(phase) {
		h = (h ^ uint32(phase[i])) * 16777619
	}
	return max((h^h>>16)&^1, anyPhase+2)
}

// filter is a Query for stamps.
type filter struct {
	low, span   uint32 // of the time
	phase, care uint32 // the phase, and the bits of it that count
	classes     uint64 // those of the phases that match
}

// filter returns the filter for q. If q selects a phase, the filter matches the given hash.
func (x *Index) filter(q *Query, phase uint32) filter {
	f := filter{low: x.timeOf(q.Since)}
	if high := x.timeOf(q.Until); high >= f.low {
		f.span = high - f.low
	} else {
		f.low, f.span = math.MaxUint32, 0 // nothing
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

var everything = filter{span: math.MaxUint32, classes: math.MaxUint64}
