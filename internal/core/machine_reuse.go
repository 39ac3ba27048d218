package core

import (
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/buffers"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Each recorded move encodes the entire state, which replaces the previous encoding. The memory of
// that one is reused if Machine.exclusive is set:
//
//  1. The flag is set only for an encoding that Draft.recordState has made.
//  2. A method that returns the machine's encoded or recorded state to a caller who may keep it
//     beyond the machine's lock clears the flag.
//  3. It is never set if the application's code takes part in decoding, and so may keep the bytes.

// reusesStates reports whether the memory of the kind's encoded states is reused.
func (k *Kind) reusesStates() bool { return k.Recorded && k.plainlyCoded() }

// encodeReusing is like Encode, but may return the memory of a state that has been replaced.
func (k *Kind) encodeReusing(value any) (b []byte, err error) {
	if !k.reusesStates() {
		return k.Encode(value)
	}
	defer savepoint.Guard("the encoding of the state", &err)
	return codec.MarshalInto(value, buffers.Get)
}

// setRecorded sets the machine's recorded state to bytes that others may refer to.
func (m *Machine) setRecorded(state []byte) {
	m.recorded = state
	m.exclusive = false
}

// replaceRecorded sets the machine's recorded state to the result of a write, and frees the previous
// one if possible. m.encoded must already be up to date.
func (m *Machine) replaceRecorded(state []byte, exclusive bool) {
	if sameMemory(m.recorded, state) {
		return
	}
	if m.exclusive && !sameMemory(m.recorded, m.encoded.state) {
		buffers.Put(m.recorded)
	}
	m.recorded = state
	m.exclusive = exclusive && state != nil
}

// sameMemory reports whether two slices begin with the same byte in memory.
func sameMemory(a, b []byte) bool { return len(a) > 0 && len(b) > 0 && &a[0] == &b[0] }

// recordedSize returns the memory that m.recorded takes beside the encoded state.
func (m *Machine) recordedSize() int64 {
	if sameMemory(m.recorded, m.encoded.state) {
		return 0
	}
	return codec.Allocated(int64(cap(m.recorded)))
}
