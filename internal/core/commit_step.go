package core

import (
	"reflect"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A step is an atomic batch of writes on its way through the queue.
type step struct {
	ack     *Ack
	acks    []*Ack         // earlier writes that this step makes durable: Go under SnapshotOnly
	first   []engine.Write // stored before writes, each in its own engine step
	writes  []engine.Write // one for each part, and then any absences
	parts   []part
	skipped error         // why the step was not sent to the engine; nil if it was
	within  time.Duration // how long the step may wait for others to share its sync

	// Buffers for a step with one machine. Later steps reuse them, because the engine retains no
	// slice of a step after Commit.
	oneWrite [1]engine.Write
	onePart  [1]part
	bytes    []byte // holds records and head
	events   []engine.Event
}

// noDelay is the value of step.within for a write with the option Within that must not wait any
// longer. Unlike zero, it still exempts the step from Options.Queue.
const noDelay = time.Nanosecond

// part is one machine's share of a step.
type part struct {
	machine *commitState
	seq     uint64 // the machine's seq after the step
}

// stepPool holds steps whose acks have resolved.
var stepPool = sync.Pool{New: func() any { return new(step) }}

// maxScratch is the largest buffer, in bytes, that a pool keeps for the next write.
var maxScratch = threshold.New("savepoint.maxScratch", 64<<10, 256)

// setWrite sets up s as a step with a single write to m. The caller must already have put that
// write in s.oneWrite.
func (s *step) setWrite(ack *Ack, m *Machine) {
	s.ack = ack
	s.onePart[0] = part{&m.commitState, s.oneWrite[0].Seq}
	s.writes = s.oneWrite[:]
	s.parts = s.onePart[:]
}

// The sizes of a step's parts, in bytes.
var (
	stepBytes  = codec.Allocated(int64(reflect.TypeFor[step]().Size()))
	eventBytes = int64(reflect.TypeFor[engine.Event]().Size())
)

// doneBytes is the size of the channel that Ack.Done creates, with the pointers to it and its Ack.
const doneBytes = 128

// overhead estimates the memory that a queued step takes in addition to its records and snapshots.
// Options.Queue limits the number of ordinary steps, so a small allowance is enough for them.
func (s *step) overhead() int64 {
	if s.within == 0 {
		return 256
	}
	buffers := int64(cap(s.bytes)) + int64(cap(s.events))*eventBytes
	for i := range s.events {
		buffers -= int64(len(s.events[i].Bytes))
	}
	return stepBytes + int64(1+len(s.acks))*(ackBytes+doneBytes) + buffers
}

// free returns s to the pool. There must be no remaining references to its memory.
func (s *step) free() {
	clear(s.events)
	*s = step{bytes: s.bytes[:0], events: s.events[:0]}
	if cap(s.bytes) > maxScratch || cap(s.events) > maxScratch/256 {
		s.bytes = nil
		s.events = nil
	}
	stepPool.Put(s)
}
