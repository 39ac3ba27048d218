package graph

import (
	"bytes"
	"reflect"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// An image is a document that has been decoded into a graph of its own, to find its objects. A
// value in it is identified by its offset in the document. nowhere stands for no value.
type image struct {
	*decoder
	root  any
	ids   *Identities
	spots map[spot]*object
}

const nowhere = -1

// A spot identifies an object in a document. A pointer and its target may start at one offset.
type spot struct {
	offset int
	plan   *plan
	kind   int // nodeKey.len, but 0 for any slice
}

func spotOf(k nodeKey, offset int) spot { return spot{offset, k.plan, min(k.len, 0)} }

func (c *Codec) imageOf(b []byte) (*image, error) {
	im := &image{root: reflect.New(c.root.typ).Interface(), ids: new(Identities)}
	im.decoder = &decoder{Codec: c, b: b, lists: true, lacks: map[*field]bool{}}
	if err := im.decode(im.root, im.ids); err != nil {
		return nil, err
	}
	im.spots = make(map[spot]*object, len(im.filled))
	for _, o := range im.filled {
		im.spots[spotOf(o.nodeKey, o.offset)] = o
	}
	return im, nil
}

// unnumbered returns the types whose resources have no IDs in the document. Such a type has gained
// its first skipped field since the document was stored.
func (im *image) unnumbered() map[*plan]bool {
	plans := map[*plan]bool{}
	for _, o := range im.filled {
		if o.id == 0 && o.isResource() {
			plans[o.plan] = true
		}
	}
	return plans
}

// bytes returns the encoding of the value at i.
func (im *image) bytes(i int) []byte { return im.b[i:codec.Skip(im.b, i, 1)] }

// idAt returns the ID that the value at i has or refers to.
func (im *image) idAt(i int) (id uint32, ok bool) {
	if key, value, _ := im.firstKey(i); string(key) == refKey || string(key) == idKey {
		n, _, ok := codec.ReadUint(im.b, value)
		return uint32(n), ok
	}
	return 0, false
}

// target returns the object that the reference at i refers to. It returns nil if the reference is
// nil, is an external value, or leads into another object.
func (im *image) target(p *plan, i int) *object {
	if id, ok := im.idAt(i); ok {
		return im.objects[id]
	}
	key, value, size := im.firstKey(i)
	switch {
	case im.b[i] == codec.Nil, string(key) == atKey, string(key) == externalKey:
		return nil
	case string(key) == valueKey && size == 1 && p.op == opPointer:
		i = value
	}
	return im.spots[spotOf(im.keyFor(p, i), i)]
}

// items returns the offsets of the elements of the list at i.
func (im *image) items(i int) []int {
	n, i, _ := codec.ReadArray(im.b, i)
	items := make([]int, n)
	for k := range items {
		items[k], i = i, codec.Skip(im.b, i, 1)
	}
	return items
}

// pairs returns the offsets of the keys and values of the stored map at i.
func (im *image) pairs(i int) (keys, values []int) {
	n, next, isMap := codec.ReadMap(im.b, i)
	if !isMap {
		n, next, _ = codec.ReadArray(im.b, i)
	}
	for range n {
		if !isMap {
			_, next, _ = codec.ReadArray(im.b, next)
		}
		value := codec.Skip(im.b, next, 1)
		keys, values, next = append(keys, next), append(values, value), codec.Skip(im.b, value, 1)
	}
	return keys, values
}

// fieldOffsets returns the offset of each field in p.fields, for the struct at i.
func (im *image) fieldOffsets(p *plan, i int) []int {
	offsets := slices.Repeat([]int{nowhere}, len(p.fields))
	n, i, _ := codec.ReadMap(im.b, i)
	for f := 0; n > 0; n-- {
		name, value, _ := codec.ReadString(im.b, i)
		k, ok := f, f < len(p.fields) && p.fields[f].name == string(name)
		if !ok {
			k, ok = p.byName[string(name)]
		}
		if ok {
			offsets[k], f = value, k+1
		}
		if n > 1 {
			i = codec.Skip(im.b, value, 1)
		}
	}
	return offsets
}

// isZero reports whether the value at i contains nothing but nil, false, 0, "" and the zero time.
func (im *image) isZero(i int) bool {
	differs := func(i int) bool { return !im.isZero(i) }
	switch codec.ClassOf(im.b[i]) {
	case codec.Array:
		return !slices.ContainsFunc(im.items(i), differs)
	case codec.Map:
		_, values := im.pairs(i)
		return !slices.ContainsFunc(values, differs)
	case codec.String, codec.Binary:
		b, _, _ := codec.ReadBytes(im.b, i)
		return len(bytes.Trim(b, "\x00")) == 0
	}
	v, _ := codec.Document(im.bytes(i))
	if t, ok := v.(time.Time); ok {
		return t.IsZero()
	}
	return v == nil || reflect.ValueOf(v).IsZero()
}

// encodedAgain returns the document as the current type would store it, which may have gained or
// lost fields. It returns nil if that fails.
func (im *image) encodedAgain() []byte {
	doc, _ := im.Encode(nil, im.root, metaOf(im.b), im.ids)
	return doc
}

// metaOf returns the value of MetaKey in a document.
func metaOf(doc []byte) []byte {
	if i, ok := codec.Lookup(doc, 0, MetaKey); ok {
		return doc[i:codec.Skip(doc, i, 1)]
	}
	return codec.AppendMap(nil, 0)
}

// boxed returns the plan and the offset of the value in the interface at i. The plan is nil unless
// the value is stored with the name of its type.
func (im *image) boxed(i int) (*plan, int) {
	typ, hasType := codec.Lookup(im.b, i, codec.TypeKey)
	value, hasValue := codec.Lookup(im.b, i, valueKey)
	if hasType && hasValue {
		if name, _, _ := codec.ReadString(im.b, typ); im.byName[string(name)] != nil {
			return im.byName[string(name)].plan, value
		}
	}
	return nil, i
}

// hasReferenceKey reports whether a key of the sync.Map at i holds a reference. Such a key changes
// if its target is replaced.
func (im *image) hasReferenceKey(i int) bool {
	keys, _ := im.pairs(i)
	return slices.ContainsFunc(keys, func(key int) bool {
		p, _ := im.boxed(key)
		return p != nil && p.refs
	})
}

// keyText returns a text that is the same for a map key in two documents.
func (im *image) keyText(i int) string {
	_, value := im.boxed(i)
	if _, ok := im.idAt(value); ok {
		_, id, _ := im.firstKey(value)
		return "\xc1" + string(im.bytes(id)) // No encoding starts with that byte.
	}
	return string(im.bytes(i))
}
