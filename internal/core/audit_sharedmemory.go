package core

import (
	"fmt"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// After `g.Stock = startingStock`, a state shares memory with every other state to which that Apply
// has run, so a replay would change live machines. Copying the state after each event would cost
// more than the rest of a write. Instead some events are probed, in writes and replays alike:
//
//   - the first events of each type;
//   - the first events of each type that replace the memory of a given field, and change its length
//     by about the same amount. This finds an assignment in a branch that is rarely taken, such as
//     the start of a new round. Fields on the state's codec.Surface are examined directly, and the
//     others by the walk that normalizes the state;
//   - the events that give a field an address that it has had in another machine; see sightings.
//
// A probe replaces the memory that Apply has added to the state by a copy, and keeps the original.
// No state refers to the original any longer, so if a later probe meets it again, it has come from
// outside. From then on that field is copied whenever an event of the type replaces it, and so are
// the other fields as long as that is cheap. A probe does not run Apply again, and does not change
// the value of the state.
//
// The results of New, Save, Merge and migrations need no probe, because they are encoded.
const (
	probes       = 16       // for each event type, and for each sort of replacement
	maxOriginals = 64 << 10 // bytes that an event type keeps, in addition to its latest probe's
)

// cheapCopy is the number of references up to which a copy is made without evidence against a
// field.
var cheapCopy = threshold.New("savepoint.cheapCopy", 512, 1)

// kindSharing holds what the probes of a kind have in common.
type kindSharing struct {
	log    *slog.Logger // nil until the kind is registered
	missed atomic.Bool  // see separateFromReplay
}

// eventSharing tracks the probes of one event type.
type eventSharing struct {
	surface *codec.Surface // of the state; nil if the type needs no probes
	trusted atomic.Bool    // its first events have shared nothing
	outer   replacements   // on the surface
	nested  replacements   // below it
	seen    sightings

	// These are the codec.MarkSets of the fields that have shared memory.
	sharedOuter, sharedNested atomic.Uint32
	// suspect is set if there is such a field, and copying the others has been cheap so far.
	suspect atomic.Bool

	mu        sync.Mutex
	warned    bool
	always    bool // the fields are unknown, so every event gets a full probe
	events    int
	open      int // sorts of replacement that have had some of their probes
	originals []codec.References
	bytes     int // their size
}

// replacements counts the probes of an event type by memory mark and by class of codec.Growth.
type replacements [codec.NumMarks][codec.NumGrowths]atomic.Uint32

// due takes the changes of memory marks, and returns the marks whose memory was replaced and the
// subset that needs a probe.
func (r *replacements) due(changes []int64) (replaced, due codec.MarkSet) {
	for i, change := range changes {
		if change != 0 {
			r.classify(i, change, &replaced, &due)
		}
	}
	return replaced, due
}

// advance is like due for the changes from last to now. It updates last, and replaces each changed
// mark in now with its change. Most events change few marks, and every write runs this loop.
func (r *replacements) advance(last, now *codec.Marks) (replaced, due codec.MarkSet) {
	for i, mark := range now {
		if mark != last[i] {
			now[i] = mark - last[i]
			last[i] = mark
			r.classify(i, now[i], &replaced, &due)
		}
	}
	return replaced, due
}

// classify adds a memory mark to replaced if its change means that the memory was replaced, and
// also to due if that sort of replacement has not had all of its probes.
func (r *replacements) classify(mark int, change int64, replaced, due *codec.MarkSet) {
	if class, ok := codec.Growth(change); ok {
		*replaced |= 1 << mark
		if r[mark][class].Load() < probes {
			*due |= 1 << mark
		}
	}
}

// recordProbe counts a probe of the given memory marks, and returns the change of
// eventSharing.open.
func (r *replacements) recordProbe(marks codec.MarkSet, changes *codec.Marks) (opened int) {
	for i := range marks.All {
		class, _ := codec.Growth(changes[i])
		made := r[i][class].Add(1)
		switch made {
		case 1:
			opened++
		case probes:
			opened--
		}
	}
	return opened
}

// WalkMarks holds the memory marks from the latest walk of a state, which saves a walk before the
// next event. Outdated marks only cause a needless probe.
type WalkMarks struct {
	state uintptr // the address of the *S; 0 if the marks are unknown
	marks codec.Marks
}

// A probe follows one call of Apply.
type probe struct {
	outer, nested codec.Marks       // The walk after Apply sets nested, and end turns both into changes.
	own           *codec.References // of the state before Apply; nil if only memory marks are compared
	deep          bool              // the nested marks are compared

	outerDue, nestedDue, nestedReplaced codec.MarkSet
	sighted                             codec.MarkSet // on the surface
}

// begin is called before an event of type t is applied to value, a *S. last may be nil if the kind
// has no settler.
func (p *probe) begin(k *Kind, t *EventType, value any, last *WalkMarks, unwalked bool) {
	s := &t.sharing
	if s.surface == nil {
		return
	}
	s.surface.Mark(value, -1, &p.outer)
	if !s.trusted.Load() {
		p.own = new(codec.ReferencesOf(value))
	}
	if k.settler == nil {
		return
	}
	p.deep = !unwalked || s.sharedNested.Load() != 0
	if !p.deep {
		last.state = 0
	} else if state := reflect.ValueOf(value).Pointer(); last.state != state {
		last.state = state
		_, _ = k.checkNormalized(value, &last.marks) // The walk after Apply reports any problem.
	}
}

// end is called once the event has been applied and, unless unwalked is set, the state has been
// normalized. It returns the result of codec.Surface.Mark.
func (p *probe) end(k *Kind, id string, t *EventType, value any, last *WalkMarks, unwalked bool) (elements int64) {
	s := &t.sharing
	if s.surface == nil {
		return 0
	}
	elements = s.surface.Mark(value, 1, &p.outer)
	var replaced codec.MarkSet
	replaced, p.outerDue = s.outer.due(p.outer[:s.surface.Len()])
	if p.deep && unwalked {
		_, _ = k.checkNormalized(value, &p.nested) // If it fails, isNormalized does too.
	}
	if p.deep && p.nested != last.marks {
		p.nestedReplaced, p.nestedDue = s.nested.advance(&last.marks, &p.nested)
	}
	if replaced|p.nestedReplaced == 0 && p.own == nil {
		return elements
	}
	shared := replaced & codec.MarkSet(s.sharedOuter.Load())
	if shared != 0 {
		s.surface.DetachParts(value, shared, nil)
		p.outerDue &^= shared
	}
	if unprobed := replaced &^ (shared | p.outerDue); unprobed != 0 && p.own == nil {
		p.sighted = s.sightedMarks(k, id, value, unprobed)
	}
	due := p.wanted() || p.sharesNested(s)
	if due && k.mayDetach(value, unwalked) {
		p.detach(k, id, t, value)
	}
	otherFields := (replaced &^ shared) | p.nestedReplaced
	copiesOthers := !unwalked && otherFields != 0 && s.suspect.Load()
	if copiesOthers {
		copied := codec.Detach(value, nil, nil)
		if len(copied.Originals) > cheapCopy {
			s.suspect.Store(false)
		}
	}
	marksOutdated := due || copiesOthers || shared != 0
	if marksOutdated && last != nil {
		last.state = 0
	}
	return elements
}

// wanted reports whether the event is to be probed for sharing that is not known yet.
func (p *probe) wanted() bool { return p.outerDue|p.nestedDue|p.sighted != 0 || p.own != nil }

// mayDetach reports whether a probe may copy the memory of value, a *S. unwalked is set if its
// normalization was skipped. If Kind.Normalized is wrong, a copy would separate what other replays
// leave together.
func (k *Kind) mayDetach(value any, unwalked bool) bool { return !unwalked || k.isNormalized(value) }

// sharesNested reports whether Apply has replaced a nested field that has shared memory before.
func (p *probe) sharesNested(s *eventSharing) bool {
	return p.nestedReplaced&codec.MarkSet(s.sharedNested.Load()) != 0
}

// detach copies the memory that Apply has added to the state, and compares it with earlier probes.
func (p *probe) detach(k *Kind, id string, t *EventType, value any) {
	s := &t.sharing
	detach := func(wanted []codec.References) codec.Detached {
		switch {
		case p.own != nil:
			return codec.Detach(value, *p.own, wanted)
		case p.nestedDue != 0 || p.sharesNested(s):
			return codec.Detach(value, nil, wanted)
		}
		return s.surface.DetachParts(value, p.outerDue|p.sighted, wanted)
	}
	s.mu.Lock()
	if s.always || !p.wanted() { // There is nothing to learn.
		s.mu.Unlock()
		detach(nil)
		return
	}
	defer s.mu.Unlock() // Concurrent probes must see each other's originals.
	if found := s.surface.Referring(value, s.originals); found != 0 {
		s.sharedOuter.Or(uint32(found))
		parts := s.surface.DetachParts(value, found, s.originals)
		s.warn(k, t, id, parts.Path)
	}
	d := detach(s.originals)
	if d.Found {
		s.warn(k, t, id, d.Path)
		switch {
		case p.nestedReplaced != 0:
			s.sharedNested.Or(uint32(p.nestedReplaced))
		case !p.deep && k.settler != nil:
			s.sharedNested.Or(uint32(codec.AllMarks))
		default:
			s.probeAlways()
			return
		}
	}
	s.keepOriginals(d)
	s.events++
	if s.events == probes {
		s.trusted.Store(true)
	}
	s.open += s.outer.recordProbe(p.outerDue, &p.outer)
	s.open += s.nested.recordProbe(p.nestedDue, &p.nested)
	allProbed := s.events >= probes && s.open == 0
	if allProbed && p.sighted == 0 {
		s.originals = nil
		s.bytes = 0
	}
}

// keepOriginals adds d.Originals to s.originals. The caller holds s.mu.
func (s *eventSharing) keepOriginals(d codec.Detached) {
	if len(d.Originals) > 0 {
		s.bytes += d.Bytes
		if s.bytes > maxOriginals {
			s.originals = nil
			s.bytes = d.Bytes
		}
		s.originals = append(s.originals, d.Originals)
	}
}

// warn logs the first field in which the event type has shared memory. The caller holds s.mu.
func (s *eventSharing) warn(k *Kind, t *EventType, id, path string) {
	if s.warned {
		return
	}
	s.warned = true
	s.suspect.Store(true)
	if log := k.normal.shared.log; log != nil {
		log.Warn("Apply sets a field to "+sharedCause+", so from now on that memory is copied after each such event: "+sharedRemedy,
			"kind", k.Name, "event", t.Name, "field", pathIn(k.StateType, path), "id", id)
	}
}

const (
	sharedCause  = "memory that all machines share, such as a package-level variable"
	sharedRemedy = "assign a copy in Apply, for example with maps.Clone or slices.Clone"
)

// probeAlways makes every later event of the type get a full probe. The caller holds s.mu.
func (s *eventSharing) probeAlways() {
	s.always = true
	s.originals = nil
	s.trusted.Store(false)
}

// separateFromReplay handles sharing that the probes have missed. It reports whether the live state
// shares memory with replayed, the *S of a replay, which may therefore have changed it. If so, it
// restores the live state from live, its encoding before the replay.
//
// Moves may have changed the shared memory, so the records no longer reproduce the states. The
// kind's machines are therefore rescued as after a nondeterministic Apply.
func (m *Machine) separateFromReplay(db *DB, replayed any, live []byte) bool {
	k := m.Kind
	if k.Patched != nil {
		return false
	}
	path, shares := codec.SharedWith(m.value(), codec.ReferencesOf(replayed))
	if !shares {
		return false
	}
	if st, err := k.Decode(live); err == nil {
		reflect.ValueOf(m.value()).Elem().Set(reflect.ValueOf(k.Value(st)).Elem())
	}
	if k.normal.shared.missed.Swap(true) {
		return true
	}
	for _, t := range k.Events {
		t.sharing.mu.Lock()
		t.sharing.probeAlways()
		t.sharing.mu.Unlock()
	}
	k.determinism.unsteady.Store(true)
	k.determinism.types.Add(1)
	field := pathIn(k.StateType, path)
	db.Log.Error("an Apply has set a field to "+sharedCause+", so machines may have changed each other: "+sharedRemedy,
		"kind", k.Name, "field", field, "id", m.ID)
	db.Metrics.losses.add(fmt.Sprintf("an Apply of %s has set %s to %s, so machines may have changed each other: %s",
		k.Name, field, sharedCause, sharedRemedy))
	return true
}

// sightings remembers the addresses that recent events of one type have put into the fields on a
// state's surface. That finds shared memory in a rare branch whose assignment looks like the usual
// one. An address alone proves nothing, because the runtime reuses memory, so it only causes a
// probe.
type sightings struct {
	mu     sync.Mutex
	recent *[1 << sightingBits]sighting // by a hash of the address
}

const sightingBits = 8

type sighting struct {
	end uintptr
	id  []byte // a copy, because callers may reuse the memory of their strings
}

// swap records an address in a machine, and returns another machine that has had it, or "". Writes
// never wait for each other here, so it may miss one.
func (s *sightings) swap(end uintptr, id string) (other string) {
	if !s.mu.TryLock() {
		return ""
	}
	defer s.mu.Unlock()
	if s.recent == nil {
		s.recent = new([1 << sightingBits]sighting)
	}
	hash := uint64(end) * 0x9e3779b97f4a7c15
	e := &s.recent[hash>>(64-sightingBits)]
	if e.end == end && string(e.id) != id {
		other = string(e.id)
	}
	e.end = end
	e.id = append(e.id[:0], id...)
	return other
}

// sightedMarks takes the memory marks whose memory an event has replaced in value, the *S of a
// machine, and returns those that need a probe because of their addresses.
func (s *eventSharing) sightedMarks(k *Kind, id string, value any, marks codec.MarkSet) (due codec.MarkSet) {
	s.surface.Ends(value, marks, func(mark codec.MarkSet, end uintptr) {
		other := s.seen.swap(end, id)
		if other == "" {
			return
		}
		otherMayHaveIt := s.probeOther(k, other, end)
		if otherMayHaveIt || s.refersToOriginal(value) {
			due |= mark
		}
	})
	return due
}

// probeOther probes the fields of a machine's live state that still have an address, so that the
// caller's probe meets their originals. It returns false if the machine is known to have none.
func (s *eventSharing) probeOther(k *Kind, id string, end uintptr) bool {
	m := k.machines.find(id)
	if m == nil {
		return true
	}
	if !m.tryLock() {
		return true
	}
	defer m.Unlock()
	if m.Live == nil {
		return true
	}
	value := m.value()
	var marks codec.MarkSet
	s.surface.Ends(value, codec.AllMarks, func(mark codec.MarkSet, own uintptr) {
		if own == end {
			marks |= mark
		}
	})
	if marks != 0 && k.mayDetach(value, m.unwalked) {
		d := s.surface.DetachParts(value, marks, nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keepOriginals(d)
	}
	return marks != 0
}

// refersToOriginal reports whether value, a *S, has memory that a probe has taken from another
// state.
func (s *eventSharing) refersToOriginal(value any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.surface.Referring(value, s.originals) != 0
}
