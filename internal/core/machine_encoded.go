package core

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// encodedState is an encoded state and the records after it. Replaying them produces the machine's
// latest state.
type encodedState struct {
	state []byte
	seq   uint64 // the seq of state
	tail  Tail

	// shed is what Machine.shed has dropped: the size of state, and the first records after it.
	shed struct{ state, records, bytes int }
}

// size returns the size of the state, even if it has been shed.
func (e *encodedState) size() int { return len(e.state) + e.shed.state }

// later returns the size of the records after the state, including those that have been shed.
func (e *encodedState) later() int { return len(e.tail.bytes) + e.shed.bytes }

// tailAfter returns the seq that precedes the first record of the tail.
func (e *encodedState) tailAfter() uint64 { return e.seq + uint64(e.shed.records) }

// current reports whether e.state is the state at seq, with no records after it.
func (e *encodedState) current(seq uint64) bool {
	return e.seq == seq && len(e.tail.ends) == 0 && e.shed.state == 0
}

// reset makes state, at seq, the encoded state and drops all records. It keeps
// the tail's memory.
func (e *encodedState) reset(state []byte, seq uint64) {
	e.tail.reset()
	*e = encodedState{state: state, seq: seq, tail: e.tail}
}

// minTail is how many bytes of records an encodedState may always hold, however small its state is;
// see Machine.trim.
var minTail = threshold.New("savepoint.minTail", 1<<10, 16)

// maxLongTail is the most bytes of records that trim keeps, however large the state is, because
// Tail.ends holds 32-bit offsets.
var maxLongTail = threshold.New("savepoint.maxLongTail", 1<<30, 64)

// Tail holds consecutive records in one buffer, because a machine may have many and the garbage
// collector should not have to trace each of them.
type Tail struct {
	bytes []byte
	ends  []uint32 // where each record ends in bytes
}

// The initial capacity of a tail, enough for a few events.
const (
	firstBytes = 256
	firstEnds  = 8
)

// add copies a record to the end and returns the copy.
func (t *Tail) add(b []byte) []byte {
	from := len(t.bytes)
	t.bytes = withRoom(t.bytes, len(b), firstBytes)
	t.ends = withRoom(t.ends, 1, firstEnds)
	t.bytes = append(t.bytes, b...)
	t.ends = append(t.ends, uint32(len(t.bytes)))
	return t.bytes[from:]
}

// withRoom returns b, or a copy of b, with room for n more elements. The parameter first is the
// capacity of a new buffer. A full buffer doubles.
func withRoom[T any](b []T, n, first int) []T {
	switch c := cap(b); {
	case c-len(b) >= n:
		return b
	case c == 0:
		return make([]T, 0, max(first, n))
	default:
		grown := make([]T, len(b), max(len(b)+n, 2*c))
		copy(grown, b)
		return grown
	}
}

// Record returns the record at index i. The result aliases the tail's memory.
func (t *Tail) Record(i int) []byte {
	var from uint32
	end := t.ends[i]
	if i > 0 {
		from = t.ends[i-1]
	}
	return t.bytes[from:end:end]
}

// Len returns the number of records.
func (t *Tail) Len() int { return len(t.ends) }

// reset drops all records and keeps the memory.
func (t *Tail) reset() {
	t.bytes = t.bytes[:0]
	t.ends = t.ends[:0]
}

// clone returns a copy with no spare capacity.
func (t *Tail) clone() Tail {
	return Tail{slices.Clip(slices.Clone(t.bytes)), slices.Clip(slices.Clone(t.ends))}
}

// clip frees the spare capacity if that is more than half of the buffer.
func (t *Tail) clip() {
	if cap(t.bytes) > 2*len(t.bytes) {
		*t = t.clone()
	}
}

// size is the number of bytes that the tail occupies.
func (t *Tail) size() int64 {
	return codec.Allocated(int64(cap(t.bytes))) + codec.Allocated(4*int64(cap(t.ends)))
}
