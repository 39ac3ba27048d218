package graph

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file stores the values of a type that has a Conversion.
//
// The encoder converts each such value once, and writes the plain value, called the stand-in, in
// its place. A type that can be nil is stored like a pointer to the plain type, so that a shared
// value is written once. Any other type is stored like the plain type itself.
//
// The decoder converts back only after it has decoded the whole document, because the plain value
// may refer to objects that come later, and From may read them.

// A Conversion converts between the values of Type and those of Plain, which can be stored. Both
// functions take a *Type and a *Plain.
type Conversion struct {
	Type, Plain reflect.Type
	To, From    func(value, plain any) error
}

// conversionOf returns the Conversion that applies to t, or nil. One for *T also applies to T.
func (r rules) conversionOf(t reflect.Type) *Conversion {
	if c := r.conversions[t]; c != nil || len(r.conversions) == 0 {
		return c
	}
	of := r.conversions[reflect.PointerTo(t)]
	if of == nil {
		return nil
	}
	return &Conversion{Type: t, Plain: of.Plain,
		To: func(value, plain any) error {
			pointer := reflect.New(of.Type)
			pointer.Elem().Set(reflect.ValueOf(value))
			return of.To(pointer.Interface(), plain)
		},
		From: func(value, plain any) error {
			pointer := reflect.New(of.Type)
			if err := of.From(pointer.Interface(), plain); err != nil {
				return err
			}
			if pointer.Elem().IsNil() {
				return errors.New("its conversion returned nil")
			}
			reflect.ValueOf(value).Elem().Set(pointer.Elem().Elem())
			return nil
		}}
}

func (c *Codec) planConversion(p *plan, conv *Conversion, where string) {
	p.op = opConverted
	p.conv = conv
	c.converts = true
	switch p.typ.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Chan, reflect.Func, reflect.Interface:
		p.op = opPointer
	}
	p.elem = c.plan(conv.Plain, where)
}

// addConverted lets interfaces hold the converted types without a call of RegisterType.
func (c *Codec) addConverted(conversions []Conversion) {
	for _, conv := range conversions {
		types := []reflect.Type{conv.Type, reflect.PointerTo(conv.Type)}
		switch conv.Type.Kind() {
		case reflect.Interface:
			continue
		case reflect.Pointer:
			types[1] = conv.Type.Elem()
		}
		for _, t := range types {
			c.addConcrete(codec.StoredName(t), t, false)
			c.addSpellings(t)
		}
	}
}

// nesting returns the number of converted types that a value of p's type may contain, apart from
// those that it reaches only through the game. If one converted type contains another and not the
// reverse, it has the greater nesting.
func (c *Codec) nesting(p *plan) (n int) {
	seen := map[*plan]bool{nil: true, c.root: true}
	var visit func(*plan)
	visit = func(p *plan) {
		if seen[p] {
			return
		}
		seen[p] = true
		if p.conv != nil {
			n++
		}
		visit(p.key)
		visit(p.elem)
		for _, f := range p.fields {
			visit(f.plan)
		}
		if p.op == opInterface {
			for _, ct := range c.implementations(p) {
				visit(ct.plan)
			}
		}
	}
	visit(p)
	return n
}

// A standIn is what the encoder writes in place of the value at slot.
type standIn struct {
	at, slot address
	typ      reflect.Type // of the converted value, if that is in an interface
}

type standInKey struct {
	at   address
	plan *plan
	kind int // convertedNode if at is what the value refers to, and convertedSlot if it is the value
}

// convert returns the address of the stand-in for the value at slot, and creates it if necessary.
func (e *encoder) convert(key standInKey, slot address, typ reflect.Type) address {
	if s, ok := e.standIns[key]; ok {
		return s.at
	}
	p := key.plan
	if _, both := e.standIns[standInKey{key.at, p.twin, convertedNode + convertedSlot - key.kind}]; both {
		e.fail(slot, fmt.Errorf("is a %v that the game holds both by value and through a pointer, which a conversion of the pointer type would separate: convert the type without the pointer", p.typ))
	}
	plain := allocate(p.elem)
	e.current = slot
	if err := p.conv.To(slot.pointer(p.typ).Interface(), plain.pointer(p.conv.Plain).Interface()); err != nil {
		e.fail(slot, fmt.Errorf("cannot be converted to a %v: %w", p.conv.Plain, err))
	}
	e.standIns[key] = standIn{plain, slot, typ}
	return plain
}

// convertValue returns the address of the stand-in for the value at a, whose op is opConverted.
func (e *encoder) convertValue(p *plan, a address) address {
	return e.convert(standInKey{a, p, convertedSlot}, a, nil)
}

// convertedKey is keyOf for a converted type that can be nil. The target is the stand-in, but the
// key has the address of the original, which is the same in the next encoding.
func (e *encoder) convertedKey(p *plan, a address) (k nodeKey, target address, ok bool) {
	v := a.value(p.typ)
	switch {
	case v.IsNil():
		return k, target, false
	case p.external && e.externalName(p.typ, addressOf(v)) != "":
		return k, addressOf(v), false
	}
	key := standInKey{a, p, convertedSlot}
	referent, typ := referentOf(v)
	// An interface may hold a pointer to a struct, and another one a pointer to its first field.
	if s, known := e.standIns[standInKey{referent, p, convertedNode}]; !referent.isNil() && (!known || s.typ == typ) {
		key = standInKey{referent, p, convertedNode}
	}
	return nodeKey{key.at.number(), p, key.kind}, e.convert(key, a, typ), true
}

// referentOf returns the address that gives v its identity, or the nil address if it has none. It
// also returns the type of v, or of the value in it if v is an interface.
func referentOf(v reflect.Value) (address, reflect.Type) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	switch k := v.Kind(); {
	case k == reflect.Invalid:
		return address{}, nil
	case k == reflect.Map, k == reflect.Chan, k == reflect.Pointer && v.Type().Elem().Size() > 0:
		return addressOf(v), v.Type()
	}
	return address{}, v.Type()
}

// A reversal is a plain value that the decoder has yet to convert back.
type reversal struct {
	plan        *plan
	plain       address
	object      *object // nil if the type cannot be nil
	path        []pathStep
	slots       []slot // where the result belongs
	needs       []need // the reversals whose results are parts of plain
	shares      bool   // plain has a slice or map that is shared
	begun, done bool
}

// A need links a plain value and a converted value in it.
type need struct {
	*reversal
	// indirect means that the converted value lies in a struct to which the plain value points.
	// From probably keeps that pointer, so the value can be set later if there is a cycle.
	indirect bool
}

// blocked reports whether r directly needs a reversal that is waiting for its own needs.
func (r *reversal) blocked(seen map[*reversal]bool) bool {
	if r.begun || seen[r] {
		return r.begun && !r.done
	}
	seen[r] = true
	return slices.ContainsFunc(r.needs, func(n need) bool { return !n.indirect && n.blocked(seen) })
}

type slot struct {
	at   address
	copy *pendingCopy // nil unless at lies in temporary memory
}

// A pendingCopy is a map entry, or the value of an interface, that has been decoded into temporary
// memory. It cannot be copied to its place until the converted values in it are set.
type pendingCopy struct {
	outer   *pendingCopy // the one whose memory is that place, if any
	waiting int
	commit  func()
}

// done records that one part of c is set.
func (c *pendingCopy) done() {
	for ; c != nil; c = c.outer {
		c.waiting--
		if c.waiting > 0 {
			return
		}
		c.commit()
	}
}

// copied calls decode, which fills temporary memory. It calls commit once that memory is complete.
func (d *decoder) copied(decode, commit func()) {
	c := &pendingCopy{outer: d.copy, commit: commit}
	d.copy = c
	decode()
	d.copy = c.outer
	switch {
	case c.waiting == 0:
		commit()
	case c.outer != nil:
		c.outer.waiting++
	}
}

// expect records that the result of r belongs at a.
func (d *decoder) expect(r *reversal, a address) {
	r.slots = append(r.slots, slot{a, d.copy})
	if d.copy != nil {
		d.copy.waiting++
	}
	if outer := d.reversing; outer.reversal != nil {
		outer.needs = append(outer.needs, need{r, outer.indirect})
	}
}

// reversalOf returns the reversal of an object of a converted type in the current pass.
func (d *decoder) reversalOf(o *object) *reversal {
	if d.shared[o] == nil {
		d.shared[o] = &reversal{plan: o.plan, plain: o.at, object: o}
	}
	return d.shared[o]
}

// plain decodes the plain value of r from d.b[i].
func (d *decoder) plain(r *reversal, i int) int {
	outer, pending := d.reversing, d.copy
	d.reversing, d.copy = need{reversal: r}, nil
	i = d.value(r.plan.elem, r.plain, i)
	d.reversing, d.copy = outer, pending
	r.path, d.reversals = slices.Clone(d.path), append(d.reversals, r)
	return i
}

// convertedValue decodes a value whose op is opConverted.
func (d *decoder) convertedValue(p *plan, a address, i int) int {
	r := &reversal{plan: p, plain: allocate(p.elem)}
	d.expect(r, a)
	return d.plain(r, i)
}

// reverseAll converts all plain values back, inner ones first.
func (d *decoder) reverseAll() {
	slices.SortStableFunc(d.reversals, func(a, b *reversal) int { return cmp.Compare(a.plan.nesting, b.plan.nesting) })
	for _, r := range d.reversals {
		d.reverse(r)
	}
}

func (d *decoder) reverse(r *reversal) {
	if r.begun { // In a cycle, a reference is set only after From has seen it.
		return
	}
	r.begun = true
	for _, inner := range r.needs {
		if !inner.indirect || !inner.blocked(map[*reversal]bool{}) {
			d.reverse(inner.reversal)
		}
	}
	p, result := r.plan, reflect.New(r.plan.typ)
	d.path = r.path
	if old := d.existing(r); !old.isNil() {
		result.Elem().Set(old.value(p.typ))
	} else if err := p.conv.From(result.Interface(), r.plain.pointer(p.conv.Plain).Interface()); err != nil {
		d.failf("cannot be converted back to a %v: %w", p.typ, err)
	}
	r.done = true
	if r.object != nil {
		r.object.at, _ = referentOf(result.Elem())
	}
	for _, s := range r.slots {
		write(p.typ, s.at, addressOf(result))
		s.copy.done()
	}
}
