package codec

import "strings"

// Extends reports whether [NarrowTypes] reproduces exactly the document that a type of the shape old
// would have encoded. That holds if the shape now only adds fields and registered types, renames
// fields, and widens integers.
func Extends(now, old string) bool {
	a, errA := parseShape(old)
	b, errB := parseShape(now)
	return errA == nil && errB == nil && strings.HasPrefix(old, "msg(") == strings.HasPrefix(now, "msg(") &&
		b.extends(a, map[[2]*shape]bool{})
}

// extends implements Extends. seen ends the cycles of recursive types.
func (s *shape) extends(old *shape, seen map[[2]*shape]bool) bool {
	if s == nil || old == nil || seen[[2]*shape{s, old}] {
		return (s == nil) == (old == nil)
	}
	seen[[2]*shape{s, old}] = true
	switch {
	case s.isInteger() && old.isInteger():
		return widens(old, s)
	case s.kind != old.kind || s.name != old.name || s.len != old.len:
		return false
	case s.kind == 'k': // Keys are not narrowed.
		return s.text == old.text
	case s.kind == '^': // Nor is a type that contains itself without a struct.
		return false
	case s.name == "any" && len(s.variants) != len(old.variants): // It may have held the new type as a map.
		return false
	}
	for i, was := range old.fields {
		f := s.field(was.name)
		if f == nil || (s.kind == '(' && (i >= len(s.fields) || f != &s.fields[i])) || !f.shape.extends(was.shape, seen) {
			return false
		}
	}
	for _, was := range old.variants {
		if !s.variant(was.name).extends(was.shape, seen) {
			return false
		}
	}
	return s.key.extends(old.key, seen) && s.elem.extends(old.elem, seen)
}

func (s *shape) isInteger() bool {
	class := numbers[s.name].class
	return s.kind == 'w' && (class == 'i' || class == 'u')
}
