package codec

import (
	"reflect"
	"time"
)

// A ValueSummer computes the [ContentSum] of a value's encoding from the value itself, which is many
// times faster than encoding it. It is safe for concurrent use.
type ValueSummer struct{ plan *plan }

// ValueSummerOf returns the ValueSummer for a type, or nil if the type contains an interface, a type
// with its own encoding, or a map whose keys are neither strings nor integers.
func ValueSummerOf(t reflect.Type) *ValueSummer {
	p := planOf(reflect.PointerTo(t))
	if p.marshalMsg || p.op != opPointer || !p.summable(map[*plan]bool{}) {
		return nil
	}
	return &ValueSummer{p.elem}
}

// summable reports whether a valueWalk knows how all values of p's type are encoded.
func (p *plan) summable(seen map[*plan]bool) bool {
	if seen[p] {
		return true
	}
	seen[p] = true
	switch p.op {
	case opLibrary, opAdapter, opAny, opInterface, opObject:
		return false
	case opPointer, opSlice, opArray:
		return p.elem.summable(seen)
	case opMap:
		integers := p.key.op >= opInt && p.key.op <= opUint64
		return p.textKey == nil && (integers || p.key.op == opText) && p.elem.summable(seen)
	}
	for i := range p.fields {
		if !p.fields[i].plan.summable(seen) {
			return false
		}
	}
	return true
}

// Sum returns the sum of *v, whose type must be the summer's. size estimates the size of its
// encoding. ok is false if the value is nested too deeply, as a cycle is, or if an IsZero method
// panics.
func (s *ValueSummer) Sum(v any) (sum uint64, size int, ok bool) {
	defer func() { _ = recover() }() // The encoding reports the panic.
	var w valueWalk
	sum = w.value(s.plan, pointee(v), 0)
	return sum, w.size, !w.tooDeep
}

// A valueWalk is one call of ValueSummer.Sum. It has the same methods as writer and summer.
type valueWalk struct {
	size    int
	tooDeep bool
}

// value returns the hash of the value at x. depth counts the enclosing containers and pointers.
func (w *valueWalk) value(p *plan, x slot, depth int) uint64 {
	w.size += 2
	switch p.op {
	case opBool:
		if *at[bool](x) {
			return mix(ofBool, 1)
		}
		return mix(ofBool, 0)
	case opInt:
		return mix(ofInt, uint64(*at[int](x)))
	case opInt8:
		return mix(ofInt, uint64(*at[int8](x)))
	case opInt16:
		return mix(ofInt, uint64(*at[int16](x)))
	case opInt32:
		return mix(ofInt, uint64(*at[int32](x)))
	case opInt64:
		return mix(ofInt, uint64(*at[int64](x)))
	case opUint:
		return sumUnsigned(uint64(*at[uint](x)))
	case opUint8:
		return mix(ofInt, uint64(*at[uint8](x)))
	case opUint16:
		return mix(ofInt, uint64(*at[uint16](x)))
	case opUint32:
		return mix(ofInt, uint64(*at[uint32](x)))
	case opUint64:
		return sumUnsigned(*at[uint64](x))
	case opFloat32:
		return sumReal(float64(*at[float32](x)))
	case opFloat64:
		return sumReal(*at[float64](x))
	case opText:
		return w.raw(ofString, x.textBytes())
	case opBytes:
		if x.len() < 0 {
			return ofNil
		}
		return w.raw(ofBytes, x.bytes())
	case opByteArray:
		return w.raw(ofBytes, p.value(x).Bytes())
	case opTime:
		return sumTime(*at[time.Time](x))
	}
	if w.tooDeep = w.tooDeep || depth >= maxDepth; w.tooDeep {
		return 0
	}
	switch {
	case p.op == opStruct:
		return w.structure(p, x, depth+1)
	case p.op == opArray:
		return w.list(p.elem, x, p.typ.Len(), depth+1)
	case x.address() == 0:
		return ofNil
	case p.op == opSlice:
		return w.list(p.elem, x.elements(), x.len(), depth+1)
	case p.op == opMap:
		return w.mapping(p, x, depth+1)
	}
	return w.value(p.elem, x.follow(), depth+1)
}

func (w *valueWalk) raw(sort uint64, b []byte) uint64 {
	w.size += len(b)
	return sumRaw(sort, b)
}

func (w *valueWalk) list(elem *plan, x slot, n, depth int) uint64 {
	sum := mix(ofList, uint64(n))
	for i := range n {
		sum = mix(sum, w.value(elem, x.element(i, elem.size), depth))
	}
	return sum
}

func (w *valueWalk) structure(p *plan, x slot, depth int) uint64 {
	if p.asArray {
		sum := mix(ofList, uint64(len(p.fields)))
		for i := range p.fields {
			f := &p.fields[i]
			sum = mix(sum, w.value(f.plan, x.field(f.at), depth))
		}
		return sum
	}
	var n, pairs uint64
	for i := range p.fields {
		f := &p.fields[i]
		y := x.field(f.at)
		if f.omit && f.plan.isEmpty(y) {
			continue
		}
		n++
		w.size += len(f.key)
		pairs += mix(f.keySum, w.value(f.plan, y, depth))
	}
	return mix(mix(ofMap, n), pairs)
}

func (w *valueWalk) mapping(p *plan, x slot, depth int) uint64 {
	v := p.value(x)
	pair := p.pair()
	defer pair.release(p)
	var pairs uint64
	for pair.iter.Reset(v); pair.iter.Next(); {
		pair.key.SetIterKey(&pair.iter)
		pair.elem.SetIterValue(&pair.iter)
		key := mix(ofMap, w.value(p.key, pair.keyAt, depth))
		pairs += mix(key, w.value(p.elem, pair.elemAt, depth))
	}
	return mix(mix(ofMap, uint64(v.Len())), pairs)
}
