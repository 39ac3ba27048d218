package codec

import "reflect"

// A FlatCopier copies the values of a type that consists of numbers, bools and strings, in structs,
// arrays and slices. The copy shares no memory with the original, not even the bytes of its strings.
type FlatCopier struct{ plan *plan }

// FlatCopierOf returns the FlatCopier for such a type without slices, or nil if it contains no strings.
func FlatCopierOf(t reflect.Type) *FlatCopier {
	if isFlat(t) {
		return nil
	}
	return &FlatCopier{planOf(t)}
}

// SliceCopierOf returns a FlatCopier for a struct that also contains slices of such values, or nil
// if t is anything else. Its copies have the capacities that decoding would give them.
func SliceCopierOf(t reflect.Type) *FlatCopier {
	if p := planOf(t); p.op == opStruct && !p.copied && !p.marshalMsg && !p.unmarshalMsg && p.plain(maxDepth/8) {
		return &FlatCopier{p}
	}
	return nil
}

// plain reports whether a round trip changes no value of p's type, and calls none of its methods.
func (p *plan) plain(depth int) bool {
	switch p.op {
	case opSlice, opArray:
		return depth > 0 && p.elem.size > 0 && p.elem.plain(depth-1)
	case opStruct:
		if len(p.fields) != p.typ.NumField() {
			return false
		}
		for i, f := range p.fields {
			if depth == 0 || p.omits || p.typ.Field(i).Anonymous || !f.plan.plain(depth-1) {
				return false
			}
		}
		return true
	}
	return p.op >= opBool && p.op <= opText && p.op != opFloat32 // Decoding changes a signaling NaN.
}

// Copy sets *to to a copy of from.
func (c *FlatCopier) Copy(to, from any, recent *RecentStrings) {
	recent.copy(c.plan, pointee(to), boxOf(from))
}

// Append is like the function Append, but faster, for a value of the copier's type.
func (c *FlatCopier) Append(dst []byte, v any) ([]byte, error) {
	var w writer
	if b := w.write(dst, c.plan, boxOf(v)); w.err == nil && len(b) <= maxElements {
		return b, nil
	}
	return Append(dst, v)
}

// RecentStrings holds copies of short strings. Names and cards recur, and then need no new copy.
type RecentStrings [256]string

// clone returns a string with the given text, which shares no memory with it. r may be nil.
func (r *RecentStrings) clone(text []byte) string {
	if r == nil || len(text) == 0 || len(text) > 64 {
		return string(text)
	}
	known := &r[text[0]*31+text[len(text)/2]*10+text[len(text)-1]]
	if *known != string(text) {
		*known = string(text)
	}
	return *known
}

func (r *RecentStrings) copy(p *plan, to, from slot) {
	switch p.op {
	case opStruct:
		for i := range p.fields {
			f := &p.fields[i]
			switch to, from := to.field(f.at), from.field(f.at); f.plan.op {
			case opText:
				*at[string](to) = r.clone(from.textBytes())
			case opInt:
				*at[int](to) = *at[int](from)
			default:
				r.copy(f.plan, to, from)
			}
		}
	case opArray:
		for i := range p.typ.Len() {
			r.copy(p.elem, to.element(i, p.elem.size), from.element(i, p.elem.size))
		}
	case opSlice:
		n := from.len()
		if n > 0 && p.elem.flat {
			to.cloneFlat(from, p.elem.size)
			return
		}
		v := p.value(to)
		v.SetZero()
		if n == 0 {
			v.Set(p.empty)
		} else if n > 0 {
			v.Grow(n)
			v.SetLen(n)
		}
		for i := range n {
			r.copy(p.elem, to.elements().element(i, p.elem.size), from.elements().element(i, p.elem.size))
		}
	case opText:
		*at[string](to) = r.clone(from.textBytes())
	default:
		to.assign(from, p.size)
	}
}
