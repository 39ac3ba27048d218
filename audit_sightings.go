package savepoint

import (
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
)

// sightings remembers the addresses that recent events of one type have put into the fields on a
// state's surface. That finds shared memory in a rare branch whose assignment looks like the usual
// one. An address alone proves nothing, because the runtime reuses memory, so it only causes a probe.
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
	e := &s.recent[uint64(end)*0x9e3779b97f4a7c15>>(64-sightingBits)]
	if e.end == end && string(e.id) != id {
		other = string(e.id)
	}
	e.end, e.id = end, append(e.id[:0], id...)
	return other
}

// sighted takes the marks whose memory an event has replaced in value, the *S of a machine, and
// returns those that need a probe because of their addresses.
func (s *eventSharing) sighted(k *kind, id string, value any, marks codec.MarkSet) (due codec.MarkSet) {
	s.surface.Ends(value, marks, func(mark codec.MarkSet, end uintptr) {
		if other := s.seen.swap(end, id); other != "" && (s.probeOther(k, other, end) || s.refersToOriginal(value)) {
			due |= mark
		}
	})
	return due
}

// probeOther probes the fields of a machine's live state that still have an address, so that the
// caller's probe meets their originals. It returns false if the machine is known to have none.
func (s *eventSharing) probeOther(k *kind, id string, end uintptr) bool {
	m := k.machines.find(id)
	if m == nil || !m.tryAcquire() {
		return true
	}
	defer m.release()
	if m.live == nil {
		return true
	}
	value, marks := k.value(m.live), codec.MarkSet(0)
	s.surface.Ends(value, codec.AllMarks, func(mark codec.MarkSet, own uintptr) {
		if own == end {
			marks |= mark
		}
	})
	if marks != 0 && (!m.unwalked || k.isNormalized(value)) {
		d := s.surface.DetachParts(value, marks, nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keep(d)
	}
	return marks != 0
}

// refersToOriginal reports whether value, a *S, has memory that a probe has taken from another state.
func (s *eventSharing) refersToOriginal(value any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.surface.Referring(value, s.originals) != 0
}
