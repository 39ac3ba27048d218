package codec

import (
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A Copier makes deep copies of the values of one type. A copy equals the result of a round trip,
// and shares nothing mutable with its original. Copying runs none of the application's code, so any
// number of goroutines may copy one value at the same time.
type Copier struct {
	*plan
	assign bool // an assignment gives the result of a round trip
	elem   *Copier
	fields []*Copier    // one for each of plan.fields
	slab   reflect.Type // of a pointer: an array of slabSize targets; nil if they are large
}

// The targets of the pointers in a slice or map are allocated slabSize at a time, if each has at
// most maxInSlab bytes. That bounds the memory that one such pointer can keep alive.
var (
	slabSize  = threshold.New("codec.slabSize", 32, 2)
	maxInSlab = threshold.New("codec.maxInSlab", 256, 8)
)

// CopierOf returns the Copier for type t. It returns nil if t needs a real round trip, as when it
// contains an interface with methods or a type that encodes itself.
func CopierOf(t reflect.Type) *Copier {
	all := copiers{}
	c := all.of(planOf(t))
	for p := range all {
		if !p.copyable() {
			return nil
		}
	}
	return c
}

// copyable reports whether a Copier can predict the round trip of p's type, provided that it can
// for the type's elements and fields.
func (p *plan) copyable() bool {
	if p.marshalMsg || p.unmarshalMsg {
		return false
	}
	switch p.op {
	case opLibrary, opAdapter, opInterface:
		return false
	case opMap:
		return (p.textKey == nil || p.textKey.exact) && copiers{}.of(p.key).assign
	case opPointer:
		return p.elem.op != opPointer && p.elem.op != opAny
	}
	for _, f := range p.fields { // omitempty may call an IsZero method of the application.
		if q := f.plan; f.omit && (q.op == opAny || (q.zeroer && q.typ != timeType && q.typ != timePointer)) {
			return false
		}
	}
	return true
}

type copiers map[*plan]*Copier

func (all copiers) of(p *plan) *Copier {
	if c := all[p]; c != nil {
		return c
	}
	c := &Copier{plan: p, assign: (p.op >= opBool && p.op <= opText) || p.op == opByteArray}
	all[p] = c
	if p.elem != nil {
		c.elem = all.of(p.elem)
	}
	switch p.op {
	case opPointer:
		if p.elem.size <= uintptr(maxInSlab) {
			c.slab = reflect.ArrayOf(slabSize, p.typ.Elem())
		}
	case opArray:
		c.assign = c.elem.assign
	case opStruct:
		assign := !p.omits && len(p.fields) == p.typ.NumField()
		for i, f := range p.fields {
			c.fields = append(c.fields, all.of(f.plan))
			assign = assign && c.fields[i].assign && !p.typ.Field(i).Anonymous
		}
		c.assign = assign
	}
	return c
}

// Copy copies *from to *to, which must be zero. It returns false if this value needs a real round
// trip: it is nested too deeply, as a cyclic one is, or an any holds more than a plain document.
// *to is then undefined. Copying a copy always succeeds.
func (c *Copier) Copy(to, from any) bool {
	return c.copy(target(reflect.ValueOf(to)), target(reflect.ValueOf(from)), maxDepth)
}

func (c *Copier) copy(to, from slot, depth int) bool {
	switch c.op {
	case opBool:
		*at[bool](to) = *at[bool](from)
	case opInt:
		*at[int](to) = *at[int](from)
	case opInt64:
		*at[int64](to) = *at[int64](from)
	case opFloat64:
		*at[float64](to) = *at[float64](from)
	case opText:
		*at[string](to) = *at[string](from)
	case opTime:
		*at[time.Time](to) = storedTime(*at[time.Time](from))
	case opAny:
		v, ok := copyDocument(*at[any](from), depth)
		*at[any](to) = v
		return ok
	case opObject:
		m, ok := copyEntries(*at[map[string]any](from), depth)
		*at[map[string]any](to) = m
		return ok
	case opPointer:
		return c.pointer(to, from, depth, &slab{})
	case opStruct:
		for i, f := range c.fields {
			part := &c.plan.fields[i]
			if part.omit && f.isEmpty(from.field(part.at)) {
				continue
			}
			if !f.copy(to.field(part.at), from.field(part.at), depth) {
				return false
			}
		}
	case opArray:
		return c.elem.elements(to, from, c.typ.Len(), depth)
	case opSlice, opBytes:
		return c.slice(to, from, depth)
	case opMap:
		return c.mapping(to, from, depth)
	default:
		c.value(to).Set(c.value(from))
	}
	return true
}

// A slab provides the targets for the pointers of one slice or map.
type slab struct {
	array  slot
	free   int // unused targets at the end of array
	needed int // pointers that are still to be copied
}

// element is like copy, for an element of a slice or map.
func (c *Copier) element(to, from slot, depth int, s *slab) bool {
	if c.op == opPointer {
		return c.pointer(to, from, depth, s)
	}
	return c.copy(to, from, depth)
}

func (c *Copier) pointer(to, from slot, depth int, s *slab) bool {
	s.needed--
	if from.address() == 0 {
		return true
	}
	from = from.follow()
	if op := c.elem.op; (op == opSlice || op == opBytes || op == opMap || op == opObject) && from.address() == 0 {
		return true // A pointer to nil is stored as nil.
	}
	if c.slab != nil && s.free == 0 && s.needed >= slabSize-1 {
		s.array, s.free = target(reflect.New(c.slab)), slabSize
	}
	var x slot
	if s.free > 0 {
		x = s.array.element(slabSize-s.free, c.elem.size)
		s.free--
	} else {
		x = target(reflect.New(c.elem.typ))
	}
	to.point(x)
	return depth > 0 && c.elem.copy(x, from, depth-1)
}

func (c *Copier) elements(to, from slot, n, depth int) bool {
	s := slab{needed: n}
	for i := range n {
		if !c.element(to.element(i, c.size), from.element(i, c.size), depth, &s) {
			return false
		}
	}
	return true
}

func (c *Copier) slice(to, from slot, depth int) bool {
	n := from.len()
	if n < 0 {
		return true
	}
	v := c.value(to)
	if n == 0 {
		v.Set(c.empty)
		return true
	}
	v.Grow(n)
	v.SetLen(n)
	if c.op == opBytes { // Decoded bytes have no spare capacity.
		v.SetCap(n)
	}
	if c.elem.assign {
		reflect.Copy(v, c.value(from))
		return true
	}
	return depth > 0 && c.elem.elements(to.elements(), from.elements(), n, depth-1)
}

func (c *Copier) mapping(to, from slot, depth int) bool {
	if from.address() == 0 {
		return true
	}
	v := c.value(from)
	m, s := reflect.MakeMapWithSize(c.typ, v.Len()), slab{needed: v.Len()}
	c.value(to).Set(m)
	if c.elem.op == opPointer && depth > 0 {
		if ok, known := c.pointerEntries(to, from, depth-1); known {
			return ok
		}
	}
	in, out := c.pair(), c.pair()
	defer in.release(c.plan)
	defer out.release(c.plan)
	for in.iter.Reset(v); in.iter.Next(); {
		in.key.SetIterKey(&in.iter)
		in.elem.SetIterValue(&in.iter)
		if c.elem.assign {
			m.SetMapIndex(in.key, in.elem)
			continue
		}
		out.elem.SetZero()
		if depth == 0 || !c.elem.element(out.elemAt, in.elemAt, depth-1, &s) {
			return false
		}
		m.SetMapIndex(in.key, out.elem)
	}
	return true
}

// storedTime returns t as it comes back from a round trip.
func storedTime(t time.Time) time.Time { return time.Unix(t.Unix(), int64(t.Nanosecond())).UTC() }

// copyDocument copies the contents of an any. It returns false for a value that a round trip might
// turn into another type.
func copyDocument(doc any, depth int) (_ any, ok bool) {
	switch v := doc.(type) {
	case nil, bool, int64, float64, string:
		return doc, true
	case time.Time:
		return storedTime(v), true
	case []byte:
		return append([]byte{}, v...), v != nil
	case []any:
		if v == nil || depth == 0 {
			return nil, false
		}
		list := make([]any, len(v))
		for i, e := range v {
			if list[i], ok = copyDocument(e, depth-1); !ok {
				return nil, false
			}
		}
		return list, true
	case map[string]any:
		if _, typed := v[TypeKey]; v != nil && !typed {
			return copyEntries(v, depth)
		}
	case map[int64]any:
		if len(v) > 0 {
			return copyEntries(v, depth)
		}
	}
	return nil, false
}

func copyEntries[K comparable](from map[K]any, depth int) (to map[K]any, ok bool) {
	if from == nil || depth == 0 {
		return nil, from == nil
	}
	to = make(map[K]any, len(from))
	for k, e := range from {
		if to[k], ok = copyDocument(e, depth-1); !ok {
			return nil, false
		}
	}
	return to, true
}
