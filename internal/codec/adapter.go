package codec

import "reflect"

// An Adapter stores a family of types, such as protobuf messages, that cannot be stored field by
// field and that have no encoding methods of their own.
type Adapter struct {
	// Handles reports whether the adapter stores values of t, which is not a pointer type.
	Handles func(t reflect.Type) bool
	// ToDocument converts *ptr to a document. Equal values must produce equal documents.
	ToDocument func(ptr any) (any, error)
	// FromDocument sets *ptr, which holds the zero value, from a result of ToDocument.
	FromDocument func(doc, ptr any) error

	// Messages describes the fields of t. It may be nil.
	Messages func(t reflect.Type) Messages
	// FromDocumentWithout is like FromDocument, but skips a stored field that the type lacks if drop
	// returns true for its [MessagePath]. It may be nil.
	FromDocumentWithout func(doc, ptr any, drop func(path string) bool) error
}

var adapters []*Adapter

// AddAdapter installs an adapter. It must be called from an init function.
func AddAdapter(a *Adapter) { adapters = append(adapters, a) }

// AdapterOf returns the adapter that stores values of t, or nil.
func AdapterOf(t reflect.Type) *Adapter {
	for _, a := range adapters {
		if t.Kind() != reflect.Pointer && a.Handles(t) {
			return a
		}
	}
	return nil
}
