package graph

import (
	"reflect"
	"slices"
	"strings"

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
	im := &image{root: reflect.New(c.root.typ).Interface(), ids: new(Identities), spots: map[spot]*object{}}
	im.decoder = &decoder{Codec: c, b: b, lists: true}
	if err := im.decode(im.root, im.ids); err != nil {
		return nil, err
	}
	for _, o := range im.filled {
		im.spots[spotOf(o.nodeKey, o.offset)] = o
	}
	return im, nil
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
	keys, values := im.pairs(i)
	for k, key := range keys {
		name, _, _ := codec.ReadString(im.b, key)
		if f, ok := p.byName[string(name)]; ok {
			offsets[f] = values[k]
		}
	}
	return offsets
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

// keyText returns a text that is the same for a map key in two documents.
func (im *image) keyText(i int) string {
	_, value := im.boxed(i)
	if _, ok := im.idAt(value); ok {
		_, id, _ := im.firstKey(value)
		return "\xc1" + string(im.bytes(id)) // No encoding starts with that byte.
	}
	return string(im.bytes(i))
}

// nameFields are the names, in lower case, of the fields that presumably say who a player is.
var nameFields = []string{"account", "accountid", "displayname", "email", "id", "login", "name", "nick", "nickname", "occupant",
	"player", "playerid", "playername", "secret", "token", "uid", "user", "userid", "username"}

// names returns the values of the nameFields of the value at i, or "" if all are zero. Those of a
// nested struct count if it has skipped fields, or if the outer one has no names.
func (im *image) names(p *plan, i int) string {
	return im.collect(p, i, func(f *field) bool { return slices.Contains(nameFields, strings.ToLower(f.goName)) })
}

// label is like names, but falls back on all strings.
func (im *image) label(p *plan, i int) string {
	if names := im.names(p, i); names != "" {
		return names
	}
	return im.collect(p, i, func(f *field) bool { return f.plan.op == opString })
}

func (im *image) collect(p *plan, i int, counts func(*field) bool) string {
	if p != nil && i != nowhere && p.op == opInterface {
		p, i = im.boxed(i)
	}
	var own, nested, seats strings.Builder
	switch {
	case p == nil || i == nowhere:
	case p.op == opArray && !p.packed:
		for k, item := range im.items(i) {
			if text := im.collect(p.elem, item, counts); text != "" {
				own.Write(codec.AppendString(codec.AppendInt(nil, int64(k)), text))
			}
		}
	case p.op == opStruct:
		for k, at := range im.fieldOffsets(p, i) {
			switch f := &p.fields[k]; {
			case at == nowhere:
			case counts(f) && !f.plan.refs && !f.plan.resource:
				if b := im.bytes(at); len(b) > 1 || b[0] != 0 && b[0] != 0xa0 { // 0 and ""
					own.Write(f.key)
					own.Write(b)
				}
			case f.plan.resource:
				seats.WriteString(im.collect(f.plan, at, counts))
			default:
				nested.WriteString(im.collect(f.plan, at, counts))
			}
		}
	}
	if own.Len() == 0 {
		return nested.String() + seats.String()
	}
	return own.String() + seats.String()
}
