// Package unexported lets a public type carry a value for the other packages of this module,
// without adding an exported name to that type.
//
// The type embeds a [Slot] under an unexported alias:
//
//	type operations = unexported.Slot[*core.DB]
//
//	type DB struct{ operations }
//
// It then has the Slot's unexported methods, so it is a [Holder], and only this package can call
// them.
package unexported

// A Slot stores the value.
type Slot[T any] struct{ value T }

func (s Slot[T]) get() T       { return s.value }
func (s *Slot[T]) set(value T) { s.value = value }

// A Holder is a type that embeds a Slot.
type Holder[T any] interface{ get() T }

// Get returns the value in h.
func Get[T any](h Holder[T]) T { return h.get() }

// Set stores value in h, which points to a Slot or to its Holder. It must not run concurrently with
// Get.
func Set[T any](h interface{ set(T) }, value T) { h.set(value) }
