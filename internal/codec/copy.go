package codec

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A Copier makes deep copies of the values of one type. A copy equals the result of a round trip,
// and shares nothing mutable with its original. Copying runs none of the application's code, so any
// number of goroutines may copy one value at the same time.
type Copier struct {
	*plan
	elem  *Copier
	parts []copyPart   // none if an assignment gives the result of a round trip
	slab  reflect.Type // of a pointer: an array of slabSize targets; nil if they are large
	spare sync.Pool    // of pointers to zero values, for Clone
}

// A copyPart is a part of a value for which an assignment is not enough. A Copier first assigns an
// entire value, or all the elements of a slice, and then replaces these parts.
type copyPart struct {
	at     offset
	copier *Copier      // nil if the part is not stored
	typ    reflect.Type // if it is not stored
	omit   bool         // the part only has to be cleared, and only if it is empty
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
		return (p.textKey == nil || p.textKey.exact) && len(copiers{}.of(p.key).parts) == 0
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
	c := &Copier{plan: p}
	all[p] = c
	if p.elem != nil {
		c.elem = all.of(p.elem)
	}
	if p.op == opPointer && p.elem.size <= uintptr(maxInSlab) {
		c.slab = reflect.ArrayOf(slabSize, p.typ.Elem())
	}
	c.parts = all.appendParts(nil, p, 0)
	return c
}

// appendParts appends the parts of a value of p's type that is at the given offset.
func (all copiers) appendParts(parts []copyPart, p *plan, at offset) []copyPart {
	switch c := all.of(p); {
	case p.op >= opBool && p.op <= opText, p.op == opByteArray:
		return parts
	case p.op == opArray && all.appendParts(nil, p.elem, 0) == nil:
		return parts
	case p.op != opStruct:
		return append(parts, copyPart{at: at, copier: c})
	}
	for _, f := range p.fields {
		parts = all.appendParts(parts, f.plan, at+f.at)
		if f.omit && (f.plan.op < opBool || f.plan.op > opUint64) && f.plan.op != opText {
			parts = append(parts, copyPart{at: at + f.at, copier: all.of(f.plan), omit: true})
		}
	}
	return p.appendUnstored(parts, at, p.typ, 0)
}

// appendUnstored appends a part for each field that p does not store. The struct of p is at the
// offset at. t is its type, or that of a struct which is embedded in it at the offset inner.
func (p *plan) appendUnstored(parts []copyPart, at offset, t reflect.Type, inner offset) []copyPart {
	for f := range t.Fields() {
		own := inner + offset(f.Offset)
		stored := slices.ContainsFunc(p.fields, func(g part) bool { return g.at == own && g.plan.typ == f.Type })
		switch {
		case stored || f.Type.Size() == 0:
		case f.Anonymous && f.Type.Kind() == reflect.Struct:
			parts = p.appendUnstored(parts, at, f.Type, own)
		default:
			parts = append(parts, copyPart{at: at + own, typ: f.Type})
		}
	}
	return parts
}

// Copy copies *from to *to, a different variable. It returns false if this value needs a real round
// trip: it is nested too deeply, as a cyclic one is, or an any holds more than a plain document.
// *to is then undefined. Copying a copy always succeeds.
func (c *Copier) Copy(to, from any) bool {
	var short shortSlices
	ok := c.copy(target(reflect.ValueOf(to)), target(reflect.ValueOf(from)), maxDepth, &short)
	short.separate()
	return ok
}

// Clone returns a pointer to a copy of *from, or nil if Copy would return false.
func (c *Copier) Clone(from any) any {
	to := c.spare.Get()
	if to == nil {
		to = reflect.New(c.typ).Interface()
	}
	if !c.Copy(to, from) {
		return nil
	}
	return to
}

// Recycle lets Clone reuse the variable *v, though nothing that it refers to. The caller must have
// the only pointer to that variable.
func (c *Copier) Recycle(v any) {
	c.value(pointee(v)).SetZero()
	c.spare.Put(v)
}

func (c *Copier) copy(to, from slot, depth int, short *shortSlices) bool {
	if c.flat {
		to.assign(from, c.size)
	} else {
		c.value(to).Set(c.value(from))
	}
	return c.separate(to, from, depth, short)
}

// separate completes a copy, after the value at from has been assigned to the one at to.
func (c *Copier) separate(to, from slot, depth int, short *shortSlices) bool {
	for i := range c.parts {
		part := &c.parts[i]
		to, from := to.field(part.at), from.field(part.at)
		ok := true
		switch c := part.copier; {
		case c == nil:
			to.clear(part.typ)
		case part.omit:
			if c.isEmpty(from) {
				c.value(to).SetZero()
			}
		case c.op == opSlice || c.op == opBytes:
			ok = from.address() == 0 || c.slice(to, from, depth, short)
		case c.op == opTime:
			*at[time.Time](to) = storedTime(*at[time.Time](from))
		case c.op == opPointer:
			ok = c.pointer(to, from, depth, short, &slab{})
		case c.op == opArray:
			ok = c.elem.elements(to, from, c.typ.Len(), depth, short)
		case c.op == opMap:
			ok = c.mapping(to, from, depth, short)
		case c.op == opAny:
			*at[any](to), ok = copyDocument(*at[any](from), depth)
		case c.op == opObject:
			*at[map[string]any](to), ok = copyEntries(*at[map[string]any](from), depth)
		}
		if !ok {
			return false
		}
	}
	return true
}

// A slab provides the targets for the pointers of one slice or map.
type slab struct {
	array  slot
	free   int // unused targets at the end of array
	needed int // pointers that are still to be copied
}

// element is like separate, for an element of a slice or map.
func (c *Copier) element(to, from slot, depth int, short *shortSlices, s *slab) bool {
	if c.op == opPointer {
		return c.pointer(to, from, depth, short, s)
	}
	return c.separate(to, from, depth, short)
}

func (c *Copier) pointer(to, from slot, depth int, short *shortSlices, s *slab) bool {
	s.needed--
	if from.address() == 0 {
		return true
	}
	from = from.follow()
	if op := c.elem.op; (op == opSlice || op == opBytes || op == opMap || op == opObject) && from.address() == 0 {
		to.point(slot{}) // A pointer to nil is stored as nil.
		return true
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
	return depth > 0 && c.elem.copy(x, from, depth-1, short)
}

func (c *Copier) elements(to, from slot, n, depth int, short *shortSlices) bool {
	s := slab{needed: n}
	for i := range n {
		if !c.element(to.element(i, c.size), from.element(i, c.size), depth, short, &s) {
			return false
		}
	}
	return true
}

func (c *Copier) slice(to, from slot, depth int, short *shortSlices) bool {
	n := from.len()
	switch {
	case n == 0:
		*at[[]byte](to) = []byte{}
		return true
	case c.op == opBytes: // Decoded bytes have no spare capacity.
		*at[[]byte](to) = slices.Clip(slices.Clone(from.bytes()))
		return true
	case c.elem.flat && c.elem.size > 0:
		if c.elem.parts != nil || !short.add(to, c.elem.size) {
			to.cloneFlat(from, c.elem.size)
		}
	default:
		*at[[]byte](to) = nil
		v := c.value(to)
		v.Grow(n)
		v.SetLen(n)
		reflect.Copy(v, c.value(from))
	}
	return c.elem.parts == nil || (depth > 0 && c.elem.elements(to.elements(), from.elements(), n, depth-1, short))
}

// shortSlices collects short slices whose elements contain no pointers, so that one allocation can
// serve them all. Until separate is called, they refer to the memory of their originals.
type shortSlices struct {
	all [16]struct {
		at         slot
		size, room uintptr // of an element, and of the capacity
	}
	n int
}

// roomFor holds the number of bytes that append allocates for a short slice, by its size in bytes.
var roomFor = func() (room [257]uint16) {
	for size := range room {
		room[size] = uint16(cap(slices.Grow([]byte(nil), size)))
	}
	return room
}()

// add adds the slice at x, whose elements have the given size, and reports whether it is short.
func (s *shortSlices) add(x slot, size uintptr) bool {
	total := uintptr(x.len()) * size
	if total >= uintptr(len(roomFor)) {
		return false
	}
	if s.n == len(s.all) {
		s.separate()
	}
	next := &s.all[s.n]
	next.at, next.size, next.room = x, size, uintptr(roomFor[total])
	s.n++
	return true
}

// separate gives the slices their own memory, and forgets them.
func (s *shortSlices) separate() {
	if s.n == 0 {
		return
	}
	var total uintptr
	for i := range s.n {
		total += s.all[i].room
	}
	free := make([]byte, total)
	for _, x := range s.all[:s.n] {
		x.at.moveFlat(free[:x.room], x.size)
		free = free[x.room:]
	}
	s.n = 0
}

func (c *Copier) mapping(to, from slot, depth int, short *shortSlices) bool {
	if from.address() == 0 {
		return true
	}
	v := c.value(from)
	m, s := reflect.MakeMapWithSize(c.typ, v.Len()), slab{needed: v.Len()}
	c.value(to).Set(m)
	if c.elem.op == opPointer && depth > 0 {
		if ok, known := c.pointerEntries(to, from, depth-1, short); known {
			return ok
		}
	}
	in, out := c.pair(), c.pair()
	defer in.release(c.plan)
	defer out.release(c.plan)
	defer short.separate() // After a failure, none may remain in out.elem.
	for in.iter.Reset(v); in.iter.Next(); {
		in.key.SetIterKey(&in.iter)
		in.elem.SetIterValue(&in.iter)
		if c.elem.parts == nil {
			m.SetMapIndex(in.key, in.elem)
			continue
		}
		out.elem.Set(in.elem)
		if depth == 0 || !c.elem.element(out.elemAt, in.elemAt, depth-1, short, &s) {
			return false
		}
		if c.elem.op != opPointer {
			short.separate() // Some of them may be in out.elem.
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
