package codec

import (
	"errors"
	"reflect"
	"slices"
	"strconv"
)

// iface writes the shape of an interface type: `oneof{"name":shape ...}` with its registered types,
// or `any{...}` for an any. An any without registered types is `any`. Like a struct, an interface
// that occurs again is named by its number.
func (s *shaper) iface(t reflect.Type) {
	word := "oneof"
	if isAny(t) {
		t, word = anyType, "any"
	}
	if n, ok := s.seen[t]; ok {
		s.printf("#%d", n)
		return
	}
	variants := variantsOf(t)
	s.printf("%s", word)
	if t == anyType && len(variants) == 0 {
		return
	}
	s.number(t)
	// The shape of a registered type must not depend on where the interface occurs first.
	outer := s.open
	s.open = nil
	s.printf("{")
	for i, v := range variants {
		s.fieldName(i, strconv.QuoteToASCII(v.name), "")
		s.shape(v.typ)
	}
	s.printf("}")
	s.open = outer
}

// variants reads the registered types of the interface s, up to the closing brace.
func (p *shapeParser) variants(s *shape) error {
	p.structs = append(p.structs, s)
	for !p.take("}") {
		if len(s.variants) > 0 && !p.take(" ") {
			return errors.New("missing space between two types")
		}
		quoted, err := strconv.QuotedPrefix(p.text[p.i:])
		p.i += len(quoted)
		if err != nil || !p.take(":") {
			return errors.New("missing type name")
		}
		var v shapeField
		if v.name, err = strconv.Unquote(quoted); err != nil {
			return err
		}
		if s.variant(v.name) != nil {
			return errors.New("two types have the same name")
		}
		if v.shape, err = p.shape(); err != nil {
			return err
		}
		s.variants = append(s.variants, v)
	}
	return nil
}

func (s *shape) isInterface() bool { return s.kind == 'w' && (s.name == "any" || s.name == "oneof") }

// variant returns the shape of the type that is registered under name, or nil.
func (s *shape) variant(name string) *shape {
	if i := slices.IndexFunc(s.variants, func(v shapeField) bool { return v.name == name }); i >= 0 {
		return s.variants[i].shape
	}
	return nil
}

// variants compares the registered types of two interfaces. The path of each change starts at the
// registered type, not at the field that holds the interface. A change is therefore reported once,
// however many fields can hold the type.
func (c *comparison) variants(a, b *shape) {
	if slices.Contains(c.interfaces, [2]*shape{a, b}) {
		return
	}
	c.interfaces = append(c.interfaces, [2]*shape{a, b})
	outer := c.open
	c.open = nil
	for _, v := range a.variants {
		if now := b.variant(v.name); now != nil {
			c.compare(v.shape, now, variantPath(v.name))
		} else {
			c.report(variantPath(v.name), Gone, v.shape.text, "")
		}
	}
	c.open = outer
}
