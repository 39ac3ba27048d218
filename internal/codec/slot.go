package codec

import (
	"reflect"
	"unsafe"
)

// This is the only file in the package that imports unsafe.

// A slot is the location in memory of a value whose type is known.
type slot struct{ p unsafe.Pointer }

// target returns the slot of the value that the pointer v points to.
func target(v reflect.Value) slot { return slot{v.UnsafePointer()} }

// slotOfBytes returns the slot of the memory of b, which extends up to its capacity.
func slotOfBytes(b []byte) slot { return slot{unsafe.Pointer(unsafe.SliceData(b))} }

// at returns a pointer to the value at x, whose type or underlying type is T.
func at[T any](x slot) *T { return (*T)(x.p) }

// value returns a settable reflect.Value for the value at x, which has type t.
func (x slot) value(t reflect.Type) reflect.Value { return reflect.NewAt(t, x.p).Elem() }

// A pointerMaker makes pointers of one type. Unlike reflect.NewAt, it need not look that type up.
type pointerMaker struct{ null any }

func pointerMakerOf(t reflect.Type) pointerMaker {
	return pointerMaker{reflect.Zero(reflect.PointerTo(t)).Interface()}
}

// value is like [slot.value], for the type that m was made for.
func (m pointerMaker) value(x slot) reflect.Value {
	(*struct{ typ, data unsafe.Pointer })(unsafe.Pointer(&m.null)).data = x.p
	return reflect.ValueOf(m.null).Elem()
}

// An offset is the location of a field within its struct.
type offset uintptr

func offsetOf(t reflect.Type, index []int) offset {
	var at offset
	for _, i := range index {
		f := t.Field(i)
		at += offset(f.Offset)
		t = f.Type
	}
	return at
}

func (x slot) field(at offset) slot { return slot{unsafe.Add(x.p, at)} }

// bytes returns the slice at x as a []byte. Its element type may be byte or a named type based on
// byte.
func (x slot) bytes() []byte { return *(*[]byte)(x.p) }

// textBytes returns the bytes of the string at x, which must not be modified.
func (x slot) textBytes() []byte {
	s := *(*string)(x.p)
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// len returns the length of the slice at x, or -1 for a nil slice.
func (x slot) len() int {
	if s := *(*[]struct{})(x.p); s != nil {
		return len(s)
	}
	return -1
}

// boxOf returns a read-only slot for the value that the interface v holds, without copying the
// value. It must not be used for a type whose plan.copied is true.
func boxOf(v any) slot { return slot{(*[2]unsafe.Pointer)(unsafe.Pointer(&v))[1]} }

// elements returns the slot at which the elements of the slice or string at x start. Call element
// on the result to reach one of them.
func (x slot) elements() slot { return slot{*(*unsafe.Pointer)(x.p)} }

// element returns the slot of element i of an array at x, whose elements have the given size.
func (x slot) element(i int, size uintptr) slot { return slot{unsafe.Add(x.p, uintptr(i)*size)} }

// address returns the address that the pointer, slice or map at x refers to, or 0 for nil.
func (x slot) address() uintptr { return uintptr(*(*unsafe.Pointer)(x.p)) }

// lengths returns the length and the capacity of the slice at x.
func (x slot) lengths() (length, capacity int) {
	s := *(*[]struct{})(x.p)
	return len(s), cap(s)
}

// follow returns the slot that the pointer at x points to.
func (x slot) follow() slot { return slot{*(*unsafe.Pointer)(x.p)} }

// clear sets the value at x, which is of type t, to its zero value.
func (x slot) clear(t reflect.Type) { x.value(t).SetZero() }

// point makes the pointer at x point to the value at y.
func (x slot) point(y slot) { *(*unsafe.Pointer)(x.p) = y.p }

// entries returns the length of the map at x.
func (x slot) entries() int { return len(*(*map[int]int)(x.p)) }

// assign copies the value at y, which has size bytes and contains no pointers, to x.
func (x slot) assign(y slot, size uintptr) {
	copy(unsafe.Slice((*byte)(x.p), size), unsafe.Slice((*byte)(y.p), size))
}

// pointee is like target, for a pointer in an interface.
func pointee(v any) slot { return boxOf(v) }

// cloneFlat sets the slice at x to a copy of the one at y, which is not empty. The elements have
// the given size and contain no pointers. The capacity is the same as after reflect.Value.Grow.
func (x slot) cloneFlat(y slot, size uintptr) {
	n := y.len()
	b := append([]byte(nil), unsafe.Slice((*byte)(y.elements().p), uintptr(n)*size)...)
	*(*[]byte)(x.p) = b[: n : uintptr(cap(b))/size]
}

// moveFlat moves the elements of the slice at x to memory, all of which becomes its capacity. They
// have the given size and contain no pointers.
func (x slot) moveFlat(memory []byte, size uintptr) {
	n := x.len()
	copy(memory, unsafe.Slice((*byte)(x.elements().p), uintptr(n)*size))
	*(*[]byte)(x.p) = memory[: n : uintptr(len(memory))/size]
}

// plus returns the offset of a field of a struct that is skip bytes after at.
func (at offset) plus(field offset, skip uintptr) offset { return at + field + offset(skip) }

// pointerEntries copies the entries of a map of pointers, the usual shape of a real-time game,
// without reflection. known is false, and nothing is copied, if the key type is an uncommon one.
func (c *Copier) pointerEntries(to, from slot, depth int, short *shortSlices) (ok, known bool) {
	switch c.typ.Key().Kind() {
	case reflect.Int:
		return copyPointers[int](c.elem, to, from, depth, short), true
	case reflect.Int32:
		return copyPointers[int32](c.elem, to, from, depth, short), true
	case reflect.Int64:
		return copyPointers[int64](c.elem, to, from, depth, short), true
	case reflect.Uint32:
		return copyPointers[uint32](c.elem, to, from, depth, short), true
	case reflect.Uint64:
		return copyPointers[uint64](c.elem, to, from, depth, short), true
	case reflect.String:
		return copyPointers[string](c.elem, to, from, depth, short), true
	}
	return false, false
}

// copyPointers copies the entries of the map at from to the empty one at to. Their keys have the
// underlying type K, and c is the Copier of their elements.
//
// It assumes that the representation of a map depends neither on the name of its key type nor on
// what its elements point to. TestCopier_MapsOfPointers checks that.
func copyPointers[K comparable](c *Copier, to, from slot, depth int, short *shortSlices) bool {
	originals := *at[map[K]unsafe.Pointer](from)
	copies := *at[map[K]unsafe.Pointer](to)
	s := slab{needed: len(originals)}
	var original, copied unsafe.Pointer
	for key, p := range originals {
		original, copied = p, p
		if !c.pointer(slot{unsafe.Pointer(&copied)}, slot{unsafe.Pointer(&original)}, depth, short, &s) {
			return false
		}
		copies[key] = copied
	}
	return true
}
