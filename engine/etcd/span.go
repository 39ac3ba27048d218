package etcd

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A span lists the events that one transaction wrote, which lie in the range of positions from
// first through last. Spans are the index through which Feed and Query find events by position.
// Their ranges do not overlap.
type span struct {
	first, last    uint64
	oldest, latest int64 // the range of the events' times
	runs           []run
	damage         error // if set, only last is valid
}

// A run is a sequence of one machine's events with consecutive seqs and positions.
type run struct {
	machine  string
	number   uint64
	seq, pos uint64 // seq and position of the last event
	events   uint64
}

// add adds an event. A machine's events must be added in order.
func (s *span) add(machine string, number, seq, pos uint64, time int64) {
	if len(s.runs) == 0 {
		s.oldest, s.latest = time, time
	}
	s.oldest, s.latest = min(s.oldest, time), max(s.latest, time)
	if n := len(s.runs); n > 0 {
		if r := &s.runs[n-1]; r.number == number && r.seq+1 == seq && r.pos+1 == pos {
			r.seq = seq
			r.pos = pos
			r.events++
			return
		}
	}
	s.runs = append(s.runs, run{machine, number, seq, pos, 1})
}

// has reports whether the span lists the event.
func (s *span) has(number, seq, pos uint64) bool {
	return slices.ContainsFunc(s.runs, func(r run) bool {
		return r.number == number && seq <= r.seq && r.seq-seq < r.events && r.seq-seq == r.pos-pos
	})
}

func (s *span) encode() string {
	b := binary.AppendUvarint(nil, s.last-s.first)
	b = binary.AppendUvarint(b, uint64(s.oldest))
	b = binary.AppendUvarint(b, uint64(s.latest-s.oldest))
	for i := range s.runs {
		r := &s.runs[i]
		b = appendBytes(b, r.machine)
		for _, n := range []uint64{r.number, r.seq, s.last - r.pos, r.events} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return seal(of(spanKey, s.last), b)
}

func decodeSpan(last uint64, value []byte) *span {
	body, err := unseal(of(spanKey, last), value)
	f := fields{rest: body}
	s := &span{first: last - f.number(), last: last, oldest: int64(f.number())}
	s.latest = s.oldest + int64(f.number())
	for f.more() {
		s.runs = append(s.runs, run{string(f.bytes()), f.number(), f.number(), last - f.number(), f.number()})
	}
	if err == nil {
		err = f.err()
	}
	if err != nil {
		return &span{first: last, last: last, damage: fmt.Errorf("cannot decode the etcd key that lists the events written by one transaction: %w", err)}
	}
	return s
}

// within reports whether the span may contain events in the given time range.
func (s *span) within(from, to int64) bool {
	return (from == 0 && to == 0) || s.damage != nil || (s.latest >= from && s.oldest <= to)
}

// decodeSpans decodes the spans in the response to a read.
func decodeSpans(answer *etcdserverpb.ResponseOp) (spans []*span) {
	for _, kv := range answer.GetResponseRange().Kvs {
		spans = append(spans, decodeSpan(lastNumber(string(kv.Key)), kv.Value))
	}
	return spans
}
