package savepoint

// Doc is a state or an event in the form of an untyped document. The root package declares its
// own Doc instead of an alias, because encoding/gob stores the import path of a type. So this one
// must never reach an application inside an interface value; see [PublicDoc].
type Doc map[string]any

// PublicDoc converts to and from the root package's Doc, which the packages below it cannot name.
type PublicDoc interface {
	// Wrap returns d as the root package's Doc.
	Wrap(d Doc) any
	// Unwrap returns v as a Doc if it is the root package's Doc, and otherwise nil.
	Unwrap(v any) Doc
}
