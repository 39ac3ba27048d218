package codec

import (
	"errors"
	"fmt"
	"reflect"
)

// isAdapted reports whether an adapter stores t, or the type that t points to.
func isAdapted(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return AdapterOf(t) != nil
}

// adapted appends the document that p's adapter produces for the value at x.
func (w *writer) adapted(b []byte, p *plan, x slot) []byte {
	doc, err := p.adapter.ToDocument(p.value(x).Addr().Interface())
	if err == nil && doc == nil { // A pointer to the value would be decoded as a nil pointer.
		err = errors.New("its adapter converts the value to nil, which would be loaded as a missing value: store a different value")
	}
	if err != nil {
		if w.err == nil {
			w.err = fmt.Errorf("%v: %w", p.typ, err)
		}
		return b
	}
	start := len(b)
	b = w.any(b, doc)
	if w.err == nil && w.odd {
		_, w.err = checkKeys(b, start)
	}
	return b
}

// adapted decodes the document at r.b[i] into x, using p's adapter. A stored nil leaves x at its
// zero value.
func (r *reader) adapted(p *plan, i int, x slot) (next int, failed *ShapeError) {
	if r.b[i] == 0xc0 {
		return i + 1, nil
	}
	next = skip(r.b, i)
	in := newParser(r.b[i:next])
	doc, err := in.value()
	if err == nil {
		err = p.adapter.fromDocument(doc, p.value(x).Addr().Interface(), r.drop)
	}
	if err != nil {
		return i, &ShapeError{Why: err.Error(), Err: err}
	}
	return next, nil
}

// fromDocument calls FromDocument or FromDocumentWithout, and returns a panic as an error.
func (a *Adapter) fromDocument(doc, ptr any, drop func(string) bool) (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = panicError(x)
		}
	}()
	if drop != nil && a.FromDocumentWithout != nil {
		return a.FromDocumentWithout(doc, ptr, drop)
	}
	return a.FromDocument(doc, ptr)
}
