package graph

import (
	"encoding/binary"
	"hash/maphash"
	"math"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A checksum covers what a Codec stores of one shared value. Of the other values that it refers to,
// it covers only the addresses, because they are shared too and have their own checksums.
type checksum struct {
	codec *Codec
	via   *plan // of the reference to the value
	sum   uint64
}

var checksumSeed = maphash.MakeSeed()

// A summer computes checksums. The zero value is ready to use.
type summer struct {
	e   *encoder
	ids Identities
	buf []byte
}

func (s *summer) release() {
	if s.e != nil {
		s.e.reset()
		encoders.Put(s.e)
	}
}

// sum returns the checksum of the value that the reference at slot leads to.
func (s *summer) sum(c *Codec, via *plan, slot address) checksum {
	if s.e == nil {
		s.e = encoders.Get().(*encoder)
	}
	e := s.e
	e.Codec, e.ids, e.limit, e.values = c, &s.ids, math.MaxInt, 0
	e.recent, e.recentPointer, e.sightings = nil, nil, e.sightings[:0]
	clear(e.standIns)
	s.buf = s.value(s.buf[:0], via, slot, reach{levels: 1})
	return checksum{c, via, maphash.Bytes(checksumSeed, s.buf)}
}

// compare returns the present checksum of a value, and reports whether the value has changed.
func (s *summer) compare(then *checksum, slot address) (now checksum, changed bool) {
	// An encoding method or a conversion may list a map in random order. Its results then prove nothing.
	const confirmations = 200
	now = s.sum(then.codec, then.via, slot)
	if now == *then {
		return now, false
	}
	for n := 0; s.e.calledOut(); n++ {
		if s.sum(then.codec, then.via, slot) != now || n == confirmations {
			return now, n == confirmations
		}
	}
	return now, true
}

// calledOut reports whether e has run an encoding method or a conversion.
func (e *encoder) calledOut() bool { return !e.current.isNil() }

// A reach says how far a checksum follows references.
type reach struct {
	levels  int
	standIn bool // the memory is new in each encoding, so its addresses mean nothing
}

// intoStandIn returns the reach within a stand-in. It is limited, because that may have cycles.
func (r reach) intoStandIn() reach {
	if r.standIn {
		return r
	}
	return reach{levels: 3, standIn: true}
}

// value appends what the checksum covers of the value at a.
func (s *summer) value(b []byte, p *plan, a address, r reach) []byte {
	e := s.e
	if !p.refs {
		return e.value(b, p, a, 0)
	}
	switch p.op {
	case opStruct:
		for i := range p.fields {
			b = s.value(b, p.fields[i].plan, a.add(p.fields[i].offset), r)
		}
		return b
	case opArray:
		return s.elements(b, p, a, p.len, r)
	case opConverted:
		return s.value(b, p.elem, e.convertValue(p, a), r.intoStandIn())
	case opOptional:
		switch state := e.stateAt(p, a); {
		case state.isNil():
			return append(b, codec.Nil)
		case state != a:
			return s.value(b, p.elem, state, r.intoStandIn())
		}
		return s.value(b, p.elem, a, r)
	case opInterface:
		if v, ct := e.concreteOf(p, a); ct != nil && ct.plan.refs {
			box := e.box(v, ct, a)
			defer delete(e.boxes, a)
			return s.value(append(b, ct.prefix...), box.plan, box.at, r)
		}
	case opPointer, opSlice, opMap, opSyncMap:
		return s.reference(b, p, a, r)
	}
	return e.value(b, p, a, 0)
}

func (s *summer) elements(b []byte, p *plan, data address, n int, r reach) []byte {
	if !p.elem.refs {
		return s.e.elements(b, p, data, data, n, 0)
	}
	for i := range n {
		b = s.value(b, p.elem, data.element(p.elem, i), r)
	}
	return b
}

func (s *summer) reference(b []byte, p *plan, a address, r reach) []byte {
	if r.levels == 0 && r.standIn {
		return b
	}
	k, target, isNode := s.e.keyOf(p, a)
	b = binary.AppendVarint(b, int64(k.len))
	inPlace := k.len == convertedSlot || p.op == opSyncMap
	switch {
	case !isNode && p.external && !target.isNil():
		return append(b, s.e.externalName(p.typ, target)...)
	case !isNode, p.locks:
		return codec.AppendBool(b, target.isNil())
	case r.levels == 0 && !inPlace:
		return binary.AppendUvarint(b, uint64(k.start))
	}
	r.levels = max(r.levels-1, 0)
	switch {
	case k.isConverted():
		return s.value(b, p.elem, target, r.intoStandIn())
	case p.op == opPointer:
		return s.value(b, p.elem, target, r)
	case p.op == opSlice:
		return s.elements(b, p, target, k.len, r)
	}
	n := &node{nodeKey: k, at: target, home: a, via: p}
	s.e.copyEntries(n)
	var sum uint64 // It does not depend on the order.
	for i := range n.table.order {
		start := len(b)
		b = s.value(b, p.key, n.table.keys.element(p.key, i), r)
		b = s.value(b, p.elem, n.table.values.element(p.elem, i), r)
		sum, b = sum+maphash.Bytes(checksumSeed, b[start:]), b[:start]
	}
	return binary.AppendUvarint(b, sum)
}
