package codec

import "reflect"

// A Surface lists the slices, maps and pointers of a type that are not inside a slice, map or
// interface, or an array of several elements. Looking at them takes the same short time for a value
// of any size. A [Settler] visits all the others.
type Surface struct {
	parts []surfacePart
	n     int
}

type surfacePart struct {
	at     offset
	kind   reflect.Kind
	mark   uint8   // its index in Marks
	size   uintptr // of a slice's element
	weight int64   // see weightOf
	inner  []surfacePart
	typ    reflect.Type
	path   string
}

// SurfaceOf returns the Surface of t, or nil if values of t refer to no memory but strings.
func SurfaceOf(t reflect.Type) *Surface {
	if !refers(t) {
		return nil
	}
	s := new(Surface)
	s.parts = s.find(t, t, nil, "", map[reflect.Type]bool{})
	return s
}

// find returns the parts of the field of outer that has the given index and the type t.
func (s *Surface) find(outer, t reflect.Type, index []int, path string, open map[reflect.Type]bool) (parts []surfacePart) {
	switch k := t.Kind(); {
	case !refers(t) || k == reflect.Interface || (k == reflect.Array && t.Len() != 1):
		return nil
	case k == reflect.Struct:
		for _, f := range storedFields(t) {
			parts = append(parts, s.find(outer, f.Type, append(index[:len(index):len(index)], f.Index...), path+"."+f.Name, open)...)
		}
		return parts
	}
	p := surfacePart{at: offsetOf(outer, index), kind: t.Kind(), mark: uint8(s.n % NumMarks),
		size: t.Elem().Size(), weight: weightOf(t), typ: t, path: path}
	s.n++
	if p.kind == reflect.Array {
		path += "[0]"
	}
	if (p.kind == reflect.Pointer || p.kind == reflect.Array) && !open[t] {
		open[t] = true // A Settler visits a type that occurs twice.
		p.inner = s.find(t.Elem(), t.Elem(), nil, path, open)
	}
	return []surfacePart{p}
}

// Mark adds the memory marks of *v, multiplied by sign, to m. It returns an upper bound for the
// number of encoded elements directly inside the parts.
func (s *Surface) Mark(v any, sign int64, m *Marks) (elements int64) {
	return markParts(s.parts, pointee(v), sign, m)
}

// Len returns the number of memory marks that s uses. If it has more parts than that, several share
// one.
func (s *Surface) Len() int { return min(s.n, NumMarks) }

func markParts(parts []surfacePart, in slot, sign int64, m *Marks) (elements int64) {
	for i := range parts {
		p := &parts[i]
		switch x := in.field(p.at); {
		case p.kind == reflect.Slice:
			n, capacity := x.lengths()
			m[p.mark%NumMarks] += sign * markOf(x.address()+uintptr(capacity)*p.size, n)
			elements += int64(n) * p.weight
		case p.kind == reflect.Map:
			m[p.mark%NumMarks] += sign * markOf(x.address(), x.entries())
			elements += int64(x.entries()) * p.weight
		case p.kind == reflect.Array:
			elements += markParts(p.inner, x.element(0, 0), sign, m)
		case x.address() != 0:
			m[p.mark%NumMarks] += sign * markOf(x.address(), 1)
			elements += p.weight + markParts(p.inner, x.follow(), sign, m)
		}
	}
	return elements
}

// Ends calls fn for each part of *v that has one of the given memory marks and refers to memory.
// end is the address after that memory.
func (s *Surface) Ends(v any, marks MarkSet, fn func(mark MarkSet, end uintptr)) {
	endsOfParts(s.parts, pointee(v), marks, fn)
}

func endsOfParts(parts []surfacePart, in slot, marks MarkSet, fn func(MarkSet, uintptr)) {
	for i := range parts {
		p := &parts[i]
		mark := MarkSet(1) << p.mark
		if marks&mark == 0 && p.inner == nil {
			continue
		}
		x, size := in.field(p.at), uintptr(0)
		switch {
		case p.kind == reflect.Array:
			endsOfParts(p.inner, x.element(0, 0), marks, fn)
		case x.address() == 0:
		case p.kind == reflect.Slice:
			_, capacity := x.lengths()
			size = uintptr(capacity) * p.size
		case p.kind == reflect.Map:
			size = 1 // as in a Reference
		default:
			size = p.size
			endsOfParts(p.inner, x.follow(), marks, fn)
		}
		if size > 0 && marks&mark != 0 {
			fn(mark, x.address()+size)
		}
	}
}

// Referring returns the memory marks of the parts of *v whose own memory is among the wanted
// references.
func (s *Surface) Referring(v any, wanted []References) (marks MarkSet) {
	s.Ends(v, AllMarks, func(mark MarkSet, end uintptr) {
		for _, rs := range wanted {
			if rs.overlaps(span{end - 1, end}) {
				marks |= mark
			}
		}
	})
	return marks
}

// weightOf returns how many elements, as Limits counts them, each element or target of the slice,
// array, map or pointer type t adds to an encoding at most, without what it refers to.
func weightOf(t reflect.Type) int64 {
	switch n := inlineElements(t.Elem()); {
	case t.Kind() == reflect.Pointer:
		return n
	case t.Kind() == reflect.Map:
		return n + 2
	case t.Elem().Kind() == reflect.Uint8:
		return 0
	default:
		return n + 1
	}
}

// inlineElements returns the number of encoded elements in the structs and arrays that t consists
// of.
func inlineElements(t reflect.Type) (n int64) {
	switch t.Kind() {
	case reflect.Array:
		return int64(t.Len()) * weightOf(t)
	case reflect.Struct:
		for _, f := range storedFields(t) {
			n += 2 + inlineElements(f.Type)
		}
	}
	return n
}
