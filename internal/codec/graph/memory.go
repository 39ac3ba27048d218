package graph

import (
	"reflect"
	"unsafe"
	"weak"
)

// This is the only file that uses unsafe. Every address that the package computes lies within a
// value whose type a plan describes, and is accessed as that type or one with the same layout.

// An address is a pointer without a type. It has the layout of a pointer or a map.
type address struct{ p unsafe.Pointer }

// addressOf returns the address that a pointer, map or slice holds.
func addressOf(v reflect.Value) address { return address{v.UnsafePointer()} }

func (a address) isNil() bool { return a.p == nil }

// number returns a as an integer, for comparisons and hashing. The integer stays valid because Go
// does not move objects on the heap.
func (a address) number() uintptr { return uintptr(a.p) }

func (a address) add(offset uintptr) address { return address{unsafe.Add(a.p, offset)} }

// element returns the address of element i of the array that starts at a. p is the plan of the
// element type.
func (a address) element(p *plan, i int) address { return a.add(uintptr(i) * p.size) }

// pointer returns a as a reflect.Value of type *t. Its target can be set even if it is an
// unexported field.
func (a address) pointer(t reflect.Type) reflect.Value { return reflect.NewAt(t, a.p) }

// value returns a settable reflect.Value for the value of type t at a.
func (a address) value(t reflect.Type) reflect.Value { return a.pointer(t).Elem() }

// interfaceData returns the address of the second word of the interface at a. If the interface
// holds a pointer or a map, that word is the value itself.
func (a address) interfaceData() address { return a.add(unsafe.Sizeof(a)) }

// bytes returns the n bytes at a.
func (a address) bytes(n int) []byte { return unsafe.Slice((*byte)(a.p), n) }

// at returns a as a *T.
func at[T any](a address) *T { return (*T)(a.p) }

// sameNumbers is a faster slices.Equal.
func sameNumbers(x, y []uintptr) bool {
	text := func(s []uintptr) string {
		return unsafe.String((*byte)(unsafe.Pointer(unsafe.SliceData(s))), len(s)*int(unsafe.Sizeof(uintptr(0))))
	}
	return text(x) == text(y)
}

// sliceHeader has the layout of a slice.
type sliceHeader struct {
	data     address
	len, cap int
}

// allocate returns the address of a new zero value.
func allocate(p *plan) address { return addressOf(reflect.New(p.typ)) }

// allocateArray allocates an array of n zero values of p's type, and returns its address. The
// address is not nil, even if n is 0.
func allocateArray(p *plan, n int) address { return addressOf(reflect.MakeSlice(p.sliceType, n, n)) }

// A weakAddress refers to an object without keeping it alive.
type weakAddress struct{ w weak.Pointer[byte] }

func (a address) weak() weakAddress { return weakAddress{weak.Make((*byte)(a.p))} }

// strong returns the address, or the nil address if the object has been collected.
func (w weakAddress) strong() address { return address{unsafe.Pointer(w.w.Value())} }
