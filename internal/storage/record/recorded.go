package record

import (
	"encoding/binary"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/delta"
)

// A recorded event holds the encoded state after it, in the event's own version. These recorded
// states form chains, which can be followed without the application's types:
//
//   - Envelope.Delta leads from the previous recorded state to the next one.
//   - Marks and deletions leave the recorded state as it is. A full state and an unrecorded event
//     end the chain, so the next recorded event has a standalone delta.
//   - A snapshot within a chain may encode the same state with other bytes, so Snapshot.Delta leads
//     from those to the recorded ones.

// Recorded reports whether e is an event that holds the state after it.
func (e *Envelope) Recorded() bool { return len(e.Delta) > 0 }

// IsRecorded reports whether e is a readable record of a recorded event.
func IsRecorded(e engine.Event) bool {
	var env Envelope
	return env.Parse(e.Bytes, nil) == nil && env.Recorded()
}

// KeepsState reports whether e is a mark or a deletion, which do not change the state.
func (e *Envelope) KeepsState() bool { return e.Name == Marked || e.Name == Deleted }

// Standalone reports whether the state after e can be read from e alone.
func (e *Envelope) Standalone() bool { return e.Name == Replaced || delta.Standalone(e.Delta) }

// RecordedAfter returns the recorded state after e, given the one before it. Either is nil outside
// a chain. The result does not share the memory of e.
func (e *Envelope) RecordedAfter(before []byte) ([]byte, error) {
	switch {
	case e.Recorded():
		return delta.Apply(before, e.Delta)
	case e.KeepsState():
		return before, nil
	}
	return nil, nil
}

// SetRecorded makes e.RecordedAfter(before) return after.
func (e *Envelope) SetRecorded(before, after []byte) { e.Delta = delta.Append(nil, before, after) }

// RecordedState returns the recorded state at s in new memory, or nil if s is not within a chain.
func (s *Snapshot) RecordedState() ([]byte, error) {
	if len(s.Delta) == 0 {
		return nil, nil
	}
	return delta.Apply(s.State, s.Delta)
}

// SetRecorded makes s.RecordedState return state, which may be nil. It must be called again when
// s.State changes.
func (s *Snapshot) SetRecorded(state []byte) {
	s.Delta = nil
	if state != nil {
		s.Delta = delta.Append(nil, s.State, state)
	}
}

// FollowRecorded updates Recorded and RecordedShape to account for e, the machine's next record.
func (h *Head) FollowRecorded(e *Envelope) {
	if !e.KeepsState() {
		h.Recorded = e.Recorded()
		h.RecordedShape = e.RecordedShape
	}
}

// addRecorded adds a field that holds the number of a shape and a delta, which may be empty.
func (l fieldList) addRecorded(number uint64, shape uint32, d []byte) fieldList {
	prefix := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32), uint64(shape))
	l = l.begin(number, len(prefix)+len(d))
	l.b = append(append(l.b, prefix...), d...)
	return l
}

// parseRecorded decodes the value of such a field. d shares its memory.
func parseRecorded(value []byte) (shape uint32, d []byte) {
	n, width := binary.Uvarint(value)
	if width <= 0 || width == len(value) {
		return uint32(n), misfit
	}
	return uint32(n), value[width:]
}

// misfit stands for a missing delta, so that its event is corrupt rather than unrecorded.
var misfit = []byte{0}
