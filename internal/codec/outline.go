package codec

import (
	"maps"
	"reflect"
	"slices"
	"sync"
)

// An Outline records which Go type each byte string in a document came from, so that a tool can
// display a UUID, for example, as text instead of bytes. An Outline is built from a Go type or, in
// a program that does not have the type, from a shape. A nil Outline describes nothing. Outlines
// are immutable.
type Outline struct {
	leaf    *Leaf
	fields  map[string]*Outline // of a struct
	tuple   []*Outline          // of a struct that is stored as an array
	elem    *Outline            // of a slice, array or map
	dynamic bool                // an interface: the document may name a registered type

	variants map[string]*Outline // the registered types that the shape of an interface lists
}

// A Leaf describes a type whose values may be stored as byte strings.
type Leaf struct {
	// Name is the name of a type that encodes itself, and is empty for a slice or array of bytes.
	// The name includes the import path, as in "net/url.URL". However, if the outline was built
	// from the shape of a pointer, it has only the package name, as in "url.URL".
	Name string
	// Type is nil if the outline was built from a shape. It is not a pointer type.
	Type reflect.Type
	// Text reports that the bytes are known to be the result of MarshalText.
	Text bool
}

// OutlineOfShape returns the outline of a result of [Shape], or nil if text is not one.
func OutlineOfShape(text string) *Outline {
	s, err := parseShape(text)
	if err != nil {
		return nil
	}
	return shapeOutliner{}.of(s, nil, nil)
}

type shapeOutliner map[*shape]*Outline

// of returns the outline of s. outer and inner list the slices, arrays and maps that enclose s,
// from the outside in. inner holds the containers inside the nearest enclosing struct, and outer
// holds the containers outside that struct.
func (seen shapeOutliner) of(s *shape, outer, inner []*Outline) *Outline {
	if o := seen[s]; o != nil {
		return o
	}
	o := &Outline{}
	switch s.kind {
	case '*':
		return seen.of(s.elem, outer, inner)
	case '^':
		// s refers to an enclosing container, and s.len counts the named containers up to that one.
		// A shape does not mark which containers are named. But a cycle can hold bytes only if it
		// passes through a struct, so only the containers in outer are candidates.
		if s.len < 1 || s.len > len(outer) {
			return nil
		}
		return outer[len(outer)-s.len]
	case 'o':
		o.leaf = &Leaf{Name: s.name}
	case 'w':
		if len(s.variants) > 0 {
			seen[s], o.dynamic, o.variants = o, true, map[string]*Outline{}
			for _, v := range s.variants {
				o.variants[v.name] = seen.of(v.shape, nil, nil)
			}
			return o
		}
		if s.name != "bytes" {
			return nil
		}
		o.leaf = &Leaf{}
	case '[', ']', 'm':
		o.elem = seen.of(s.elem, outer, append(slices.Clip(inner), o))
	case '{', '(':
		seen[s], outer = o, slices.Concat(outer, inner)
		for _, f := range s.fields {
			o.addField(f.name, seen.of(f.shape, outer, nil), s.kind == '(')
		}
	}
	return o
}

func (o *Outline) addField(name string, field *Outline, tuple bool) {
	if o.fields == nil {
		o.fields = map[string]*Outline{}
	}
	o.fields[name] = field
	if tuple {
		o.tuple = append(o.tuple, field)
	}
}

var outlines sync.Map // reflect.Type -> *Outline

// OutlineOfType returns the outline of what [Marshal] writes for a value of type t.
func OutlineOfType(t reflect.Type) *Outline {
	if o, ok := outlines.Load(t); ok {
		return o.(*Outline)
	}
	b := typeOutliner{seen: map[reflect.Type]*Outline{}, keys: []string{"msgpack"}}
	if planOf(t).marshalMsg {
		b.keys = []string{"msg", "msgpack"}
	}
	o := b.of(t)
	outlines.Store(t, o)
	return o
}

type typeOutliner struct {
	seen map[reflect.Type]*Outline
	keys []string // of struct tags
}

func (b typeOutliner) of(t reflect.Type) *Outline {
	for hops := 0; t.Kind() == reflect.Pointer; hops++ {
		if hops > maxDepth { // type p *p
			return nil
		}
		t = t.Elem()
	}
	if o := b.seen[t]; o != nil || t == timeType || AdapterOf(t) != nil {
		return o
	}
	o := &Outline{}
	b.seen[t] = o
	switch m, _ := encodedBy(t); {
	case t.Kind() == reflect.Interface:
		o.dynamic = true
	case m != byShape:
		o.leaf = &Leaf{Name: fullName(t), Type: t, Text: m == byText}
	case t.Kind() == reflect.Struct:
		l := layoutOf(t, b.keys)
		for _, f := range l.fields {
			o.addField(f.name, b.of(f.typ), l.asArray)
		}
	case t.Kind() != reflect.Slice && t.Kind() != reflect.Array && t.Kind() != reflect.Map:
		delete(b.seen, t)
		return nil
	case t.Kind() != reflect.Map && t.Elem().Kind() == reflect.Uint8:
		o.leaf = &Leaf{Type: t}
	default:
		o.elem = b.of(t.Elem())
	}
	return o
}

// ReplaceBytes calls fn for each byte string in doc that the outline describes, and returns doc
// with those byte strings replaced by the results. If fn returns nil, the byte string is kept.
// Parts that do not match the outline are kept too.
//
// doc may contain [Fields]. ReplaceBytes does not modify doc, and the result shares the unchanged
// parts with it.
func (o *Outline) ReplaceBytes(doc any, fn func(*Leaf, []byte) any) any {
	if v := o.replace(doc, fn); v != nil {
		return v
	}
	return doc
}

// replace is like ReplaceBytes, but returns nil if nothing was replaced.
func (o *Outline) replace(doc any, fn func(*Leaf, []byte) any) any {
	if o == nil {
		return nil
	}
	switch doc := doc.(type) {
	case []byte:
		if o.leaf != nil {
			return fn(o.leaf, doc)
		}
	case []any:
		return replaceElements(doc, func(i int) (any, bool) {
			elem := o.elem
			if i < len(o.tuple) {
				elem = o.tuple[i]
			} else if o.dynamic {
				elem = o
			}
			v := elem.replace(doc[i], fn)
			return v, v != nil
		})
	case Fields:
		var typeName any
		if len(doc) == 2 && doc[0].Name == TypeKey {
			typeName = doc[0].Value
		}
		return replaceElements(doc, func(i int) (Field, bool) {
			v := o.child(doc[i].Name, typeName).replace(doc[i].Value, fn)
			return Field{doc[i].Name, v}, v != nil
		})
	case map[string]any:
		typeName := doc[TypeKey]
		return replaceValues(doc, func(k string) *Outline { return o.child(k, typeName) }, fn)
	case map[int64]any:
		return replaceValues(doc, func(int64) *Outline { return o.child("", nil) }, fn)
	case map[uint64]any:
		return replaceValues(doc, func(uint64) *Outline { return o.child("", nil) }, fn)
	}
	return nil
}

// child returns the outline of the value that a map in a document holds under key. typeName is the
// value that the same map holds under TypeKey, or nil.
func (o *Outline) child(key string, typeName any) *Outline {
	switch name, named := typeName.(string); {
	case o.fields != nil:
		return o.fields[key]
	case !o.dynamic:
		return o.elem
	case named && key == ValueKey && o.variants != nil:
		return o.variants[name]
	case named && key == ValueKey:
		if t := TypeOfName(name); t != nil {
			return OutlineOfType(t)
		}
	}
	return o
}

// replaceElements calls replace for each index of list, and returns a copy of list with the new
// elements for which replace returned true. It returns nil if no element was replaced.
func replaceElements[S ~[]E, E any](list S, replace func(i int) (E, bool)) any {
	var out S
	for i := range list {
		if e, ok := replace(i); ok {
			if out == nil {
				out = slices.Clone(list)
			}
			out[i] = e
		}
	}
	if out == nil {
		return nil
	}
	return out
}

// replaceValues is like replaceElements for a map.
func replaceValues[K comparable](m map[K]any, child func(K) *Outline, fn func(*Leaf, []byte) any) any {
	var out map[K]any
	for k, v := range m {
		v = child(k).replace(v, fn)
		if v != nil {
			if out == nil {
				out = maps.Clone(m)
			}
			out[k] = v
		}
	}
	if out == nil {
		return nil
	}
	return out
}
