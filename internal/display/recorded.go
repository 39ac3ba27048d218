package display

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/delta"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// chainPage is the most records that a chain reads in one call of the engine.
var chainPage = threshold.New[uint64]("display.chainPage", 256, 1)

// A chain follows the recorded states of one machine as bytes, without the application's types.
// Package record describes how they are stored.
//
// It reports no errors. Where it has no state, a replay has to compute it or to explain why not.
type chain struct {
	log   machinelog.Log
	head  record.Head // as of the latest read
	top   uint64      // the machine's seq as of then
	seeks uint64      // so far; a chain reads that many records ahead, so it wastes at most half

	started  bool
	seq, pos uint64        // of the latest record that was followed; pos is 0 if unknown
	state    *encodedState // after that record, or nil
	recorded []byte        // the base of the next delta
	broken   error         // why there is no base, if a delta is corrupt
	brokenAt uint64        // the seq of that delta
	deltas   delta.Follower
	pending  []chainRecord // the records after seq that have been read
}

// An encodedState is a state as a record or a snapshot stores it.
type encodedState struct {
	form  form
	bytes []byte
	part  *part // see Field.partOf
}

// A form identifies the Go type from which a state was encoded.
type form struct {
	version uint64
	shape   uint32 // its number in the kind's note, or 0 if unknown
}

// A chainRecord is what a chain needs of a record. It is zero for a record that cannot be read.
type chainRecord struct {
	pos        uint64
	form       form
	delta      []byte // of a recorded event
	whole      []byte // of a record that holds a full state
	keepsState bool
	deletes    bool
}

// seek returns the state after record seq, or nil if that is not recorded or cannot be read. Its
// bytes stay valid until the chain has moved on by more than one record.
func (c *chain) seek(ctx context.Context, seq uint64) *encodedState {
	if seq < c.seq {
		c.started, c.broken = false, nil
	}
	isNear := seq <= c.seq+max(1, uint64(len(c.pending)))
	if !c.started || !isNear || c.broken != nil {
		// Only its record tells the form of a recorded state, so begin before that.
		c.skipToSnapshot(ctx, max(seq, 1)-1)
	}
	for c.started && c.seq < seq {
		if len(c.pending) == 0 {
			c.read(ctx, min(seq+c.seeks, c.seq+chainPage))
		} else {
			c.follow()
		}
	}
	c.seeks++
	if !c.started || seq < c.head.Base || c.head.Gaps.Has(seq) {
		return nil
	}
	return c.state
}

// skipToSnapshot continues from the latest snapshot up to record seq, unless the chain has passed it
// intact.
func (c *chain) skipToSnapshot(ctx context.Context, seq uint64) {
	var s *record.Snapshot
	ok := c.walk(ctx, machinelog.NewestSnapshot(seq), func(e *machinelog.Entry) error {
		repairs := c.broken != nil && e.Seq >= c.brokenAt
		if e.Err == nil && (!c.started || e.Seq > c.seq || repairs) {
			s = e.KeepSnapshot()
			s.Delta = bytes.Clone(s.Delta)
		}
		return nil
	})
	if !ok || s == nil || s.Seq < c.head.Base {
		return
	}
	c.started = true
	c.seq, c.pos = s.Seq, 0
	c.state, c.broken, c.pending = nil, nil, nil
	c.recorded, _ = s.RecordedState() // If it is corrupt, the next delta does not fit.
	if s.Seq == 0 && !record.IsStateTail(s.State) {
		c.state = &encodedState{form: form{s.Version, s.Shape}, bytes: s.State}
	}
}

// read fills c.pending with the records up to seq to. If there are none, it ends the chain.
func (c *chain) read(ctx context.Context, to uint64) {
	c.pending = make([]chainRecord, 0, to-c.seq)
	ok := c.walk(ctx, machinelog.Records(c.seq, to).Complete(), func(e *machinelog.Entry) error {
		for c.seq+uint64(len(c.pending)) < min(e.Last, to) {
			c.pending = append(c.pending, chainRecordOf(e))
		}
		return nil
	})
	c.started = ok && c.top > c.seq
	if c.started { // Later records are not missing, but yet to be written.
		c.pending = c.pending[:min(to, c.top)-c.seq]
	}
}

// walk reads a range of the log and its head, and reports whether it has succeeded.
func (c *chain) walk(ctx context.Context, r machinelog.Range, fn func(*machinelog.Entry) error) bool {
	head, err := c.log.Walk(ctx, r, fn)
	c.top = head.Seq
	return err == nil && c.head.Parse(head.Bytes, c.log.Key) == nil
}

func chainRecordOf(e *machinelog.Entry) chainRecord {
	if e.Err != nil {
		return chainRecord{}
	}
	env := e.Record
	l := chainRecord{pos: e.Pos, keepsState: env.KeepsState(), deletes: env.Name == record.Deleted}
	switch {
	case env.Recorded():
		l.form, l.delta = form{env.Version, env.RecordedShape}, bytes.Clone(env.Delta)
	case e.Whole() && env.Newer == nil && !record.IsStateTail(env.Payload):
		l.form, l.whole = form{env.Version, env.State.Shape}, bytes.Clone(env.Payload)
	}
	return l
}

// follow moves past the first pending record.
func (c *chain) follow() {
	l := c.pending[0]
	c.pending = c.pending[1:]
	c.seq, c.pos = c.seq+1, l.pos
	if l.keepsState && !l.deletes {
		return
	}
	c.state = nil
	switch {
	case l.deletes:
	case l.delta != nil:
		c.followDelta(&l)
	case l.whole != nil:
		c.recorded, c.broken = nil, nil
		c.state = &encodedState{form: l.form, bytes: l.whole}
	default:
		c.recorded, c.broken = nil, nil
	}
}

func (c *chain) followDelta(l *chainRecord) {
	var err error
	c.recorded, err = c.deltas.Next(c.recorded, l.delta)
	if err == nil {
		c.state, c.broken = &encodedState{form: l.form, bytes: c.recorded}, nil
	} else if c.broken == nil {
		c.brokenAt = c.seq
		c.broken = fmt.Errorf("%w: record %d: %w", savepoint.ErrCorrupt, c.seq, err)
	}
}
