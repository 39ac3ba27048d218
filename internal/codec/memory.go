package codec

import (
	"math/bits"
	"reflect"
	"sync"
	"time"
)

// MemoryOf estimates the memory in bytes used by the value that v points to, including the slices,
// maps, strings and pointers in it. Shared memory is counted once per reference. For an unexported
// field, it counts the field itself but not the memory that the field refers to.
func MemoryOf(v any) int64 {
	p := reflect.ValueOf(v)
	t := p.Type().Elem()
	return Allocated(int64(t.Size())) + memoryPlanOf(t).of(target(p))
}

// Allocated estimates how many bytes Go's allocator uses for an object of n bytes.
func Allocated(n int64) int64 {
	switch {
	case n <= 32:
		return (n + 7) &^ 7
	case n <= 128:
		return (n + 15) &^ 15
	}
	step := int64(1) << (bits.Len64(uint64(n-1)) - 4)
	return (n + step - 1) &^ (step - 1)
}

// allocatedText is like Allocated, for a string. Several short strings share a 16-byte block.
func allocatedText(n int) int64 {
	if n < 16 {
		return int64(n)
	}
	return Allocated(int64(n))
}

// allocatedMap estimates the memory used by a map with n entries. pair is the size of one key and
// one value. The estimate assumes that the number of slots is a power of two, and that at most
// seven eighths of them are used.
func allocatedMap(n int, pair uintptr) int64 {
	const header = 48
	places := 8
	if n > 8 {
		places = 1 << bits.Len(uint(n*8/7))
	}
	if n == 0 {
		return header
	}
	return header + Allocated(int64(places)*int64(pair+1))
}

// measured is the number of elements of a slice or map that MemoryOf samples. It extrapolates from
// their average to the rest.
const measured = 16

// A memoryPlan describes how to measure the memory that a value of one type refers to. The plan is
// nil for a type that refers to no other memory.
type memoryPlan struct {
	kind   reflect.Kind
	typ    reflect.Type
	size   uintptr     // size of a pointer's target, of an element, or of a map entry
	elem   *memoryPlan // of a pointer, slice, array or map
	key    *memoryPlan // of a map
	pairs  *plan       // of a map: provides scratch space for a key and a value
	fields []memoryPart
}

type memoryPart struct {
	at   offset
	plan *memoryPlan
}

var memoryPlans sync.Map // reflect.Type -> *memoryPlan

func memoryPlanOf(t reflect.Type) *memoryPlan {
	if p, ok := memoryPlans.Load(t); ok {
		return p.(*memoryPlan)
	}
	p := memoryPlanner{}.of(t)
	memoryPlans.Store(t, p)
	return p
}

// A memoryPlanner builds the plans of a type and of the types that it contains. The plan of a
// recursive type is cyclic.
type memoryPlanner map[reflect.Type]*memoryPlan

func (all memoryPlanner) of(t reflect.Type) *memoryPlan {
	if t == timeType || isFlat(t) {
		return nil
	}
	if p := all[t]; p != nil {
		return p
	}
	p := &memoryPlan{kind: t.Kind(), typ: t}
	all[t] = p
	switch p.kind {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		p.size, p.elem = t.Elem().Size(), all.of(t.Elem())
	case reflect.Map:
		p.size, p.key, p.elem, p.pairs = t.Key().Size()+t.Elem().Size(), all.of(t.Key()), all.of(t.Elem()), planOf(t)
	case reflect.Struct:
		for f := range t.Fields() {
			if plan := all.of(f.Type); plan != nil && (f.IsExported() || f.Anonymous) {
				p.fields = append(p.fields, memoryPart{offsetOf(t, f.Index), plan})
			}
		}
	}
	return p
}

// of returns the size of the memory that the value at x refers to. The value has p's type.
func (p *memoryPlan) of(x slot) (size int64) {
	if p == nil {
		return 0
	}
	switch p.kind {
	case reflect.String:
		return allocatedText(len(*at[string](x)))
	case reflect.Interface:
		if p.typ == anyType {
			return memoryOfAny(*at[any](x))
		}
		if v := x.value(p.typ); !v.IsNil() && v.CanInterface() {
			return memoryOfVariant(v.Interface())
		}
	case reflect.Pointer:
		if x.address() != 0 {
			return Allocated(int64(p.size)) + p.elem.of(x.follow())
		}
	case reflect.Slice:
		if n, capacity := x.lengths(); capacity > 0 {
			return Allocated(int64(capacity)*int64(p.size)) + p.elements(x.elements(), n)
		}
	case reflect.Array:
		return p.elements(x, p.typ.Len())
	case reflect.Map:
		if x.address() != 0 {
			return p.mapping(x)
		}
	case reflect.Struct:
		for i := range p.fields {
			size += p.fields[i].plan.of(x.field(p.fields[i].at))
		}
	}
	return size
}

// elements returns the size of the memory that the n elements of the array at x refer to.
func (p *memoryPlan) elements(x slot, n int) (size int64) {
	if p.elem == nil || n == 0 {
		return 0
	}
	step, looked := max(1, n/measured), 0
	for i := 0; i < n; i += step {
		size += p.elem.of(x.element(i, p.size))
		looked++
	}
	return size * int64(n) / int64(looked)
}

func (p *memoryPlan) mapping(x slot) int64 {
	m := x.value(p.typ)
	n := m.Len()
	looked := 0
	size := int64(0)
	if n > 0 && (p.key != nil || p.elem != nil) {
		pair := p.pairs.pair()
		pair.iter.Reset(m)
		for ; looked < measured && pair.iter.Next(); looked++ {
			pair.key.SetIterKey(&pair.iter)
			pair.elem.SetIterValue(&pair.iter)
			size += p.key.of(pair.keyAt) + p.elem.of(pair.elemAt)
		}
		pair.release(p.pairs)
	}
	return allocatedMap(n, p.size) + size*int64(n)/int64(max(1, looked))
}

// memoryOfAny estimates the size of the memory that an any refers to. A value of an unregistered
// type is assumed to be as small as a number.
func memoryOfAny(v any) int64 {
	switch v := v.(type) {
	case nil, bool:
		return 0
	case string:
		return 16 + allocatedText(len(v))
	case time.Time:
		return 24
	case []byte:
		return 24 + Allocated(int64(cap(v)))
	case []any:
		return 24 + memoryOfList(v)
	case map[string]any:
		return memoryOfObject(v)
	}
	return memoryOfVariant(v)
}

func memoryOfList(list []any) (size int64) {
	n := len(list)
	if n == 0 {
		return 0
	}
	step, looked := max(1, n/measured), 0
	for i := 0; i < n; i += step {
		size += memoryOfAny(list[i])
		looked++
	}
	return Allocated(16*int64(cap(list))) + size*int64(n)/int64(looked)
}

func memoryOfObject(m map[string]any) (size int64) {
	looked := 0
	for k, v := range m {
		if looked == measured {
			break
		}
		size += allocatedText(len(k)) + memoryOfAny(v)
		looked++
	}
	return allocatedMap(len(m), 32) + size*int64(len(m))/int64(max(1, looked))
}
