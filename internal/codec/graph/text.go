package graph

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file finds the text in a document: its strings, the keys of its maps, its bytes, the names
// of its external values, and what encoding methods have written. The names of fields and types are
// not text, and neither is a time.

// hasOtherText reports whether doc has text that stored lacks.
func (c *Codec) hasOtherText(doc, stored []byte) bool {
	known := c.textsOf(stored)
	for text := range c.textsOf(doc) {
		if !known[text] && text != "" {
			return true
		}
	}
	return false
}

// textsOf returns the text in a document that is known to decode.
func (c *Codec) textsOf(doc []byte) map[string]bool {
	d := &decoder{Codec: c, b: doc, texts: map[string]bool{}}
	_ = d.decode(reflect.New(c.root.typ).Interface(), new(Identities))
	return d.texts
}

// noteText adds to d.texts the text in the value at d.b[i], if that has the type p and no parts
// that the decoder visits.
func (d *decoder) noteText(p *plan, i int) {
	if p.op != opString && p.op != opLeaf && p.op != opAtomic {
		return
	}
	for end := codec.Skip(d.b, i, 1); i < end; {
		if _, first, ok := codec.ReadMap(d.b, i); ok {
			i = first
		} else if _, first, ok := codec.ReadArray(d.b, i); ok {
			i = first
		} else if text, next, ok := codec.ReadBytes(d.b, i); ok {
			d.texts[string(text)], i = true, next
		} else {
			i = codec.Skip(d.b, i, 1)
		}
	}
}
