//go:build purego

package codec

import "reflect"

// A slot is the location in memory of a value whose type is known.
type slot struct{ v reflect.Value }

// target returns the slot of the value that the pointer v points to.
func target(v reflect.Value) slot { return slot{v.Elem()} }

// at returns a pointer to the value at x, whose type or underlying type is T.
func at[T any](x slot) *T {
	return x.v.Addr().Convert(reflect.TypeFor[*T]()).Interface().(*T)
}

// value returns a settable reflect.Value for the value at x.
func (x slot) value(reflect.Type) reflect.Value { return x.v }

// An offset is the location of a field within its struct.
type offset []int

func offsetOf(_ reflect.Type, index []int) offset { return index }

func (x slot) field(at offset) slot {
	if len(at) == 0 {
		return x
	}
	return slot{x.v.FieldByIndex(at)}
}

// bytes returns the slice at x as a []byte. Its element type may be byte or a named type based on
// byte.
func (x slot) bytes() []byte { return x.v.Bytes() }

// len returns the length of the slice at x, or -1 for a nil slice.
func (x slot) len() int {
	if x.v.IsNil() {
		return -1
	}
	return x.v.Len()
}

// boxOf returns a read-only slot for the value that the interface v holds.
func boxOf(v any) slot {
	c := reflect.New(reflect.TypeOf(v)).Elem()
	c.Set(reflect.ValueOf(v))
	return slot{c}
}

// elements returns the slot at which the elements of the slice at x start. Call element on the
// result to reach one of them.
func (x slot) elements() slot { return x }

// element returns the slot of element i of the array or slice at x.
func (x slot) element(i int, _ uintptr) slot { return slot{x.v.Index(i)} }

// address returns the address that the pointer, slice or map at x refers to, or 0 for nil.
func (x slot) address() uintptr { return x.v.Pointer() }

// lengths returns the length and the capacity of the slice at x.
func (x slot) lengths() (length, capacity int) { return x.v.Len(), x.v.Cap() }

// follow returns the slot that the pointer at x points to.
func (x slot) follow() slot { return slot{x.v.Elem()} }

// clear zeroes the value at x. Reflection cannot set an unexported field, so such a field keeps its
// value.
func (x slot) clear(reflect.Type) {
	if x.v.CanSet() {
		x.v.SetZero()
	}
}

// point makes the pointer at x point to the value at y.
func (x slot) point(y slot) { x.v.Set(y.v.Addr()) }

// entries returns the length of the map at x.
func (x slot) entries() int { return x.v.Len() }

// assign copies the value at y, which has size bytes and contains no pointers, to x.
func (x slot) assign(y slot, size uintptr) { x.v.Set(y.v) }

// pointee is like target, for a pointer in an interface.
func pointee(v any) slot { return target(reflect.ValueOf(v)) }

func (x slot) cloneNumbers(y slot, _ uintptr) {
	x.v.SetZero()
	x.v.Set(reflect.AppendSlice(x.v, y.v))
}

const flattens = false

func (at offset) plus(offset, uintptr) offset { return at }

func (*Copier) pointerEntries(slot, slot, int) (ok, known bool) { return false, false }
