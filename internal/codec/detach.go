package codec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// A Reference is the memory behind a slice, map or pointer of a value. It keeps that memory
// allocated, so that its address is not reused.
type Reference struct {
	span
	held any
}

// References is a set of References, sorted by address.
type References []Reference

func (rs References) sorted() References {
	slices.SortFunc(rs, func(a, b Reference) int { return cmp.Compare(a.start, b.start) })
	return rs
}

func (rs References) overlaps(s span) bool {
	i, _ := slices.BinarySearchFunc(rs, s.end, func(r Reference, end uintptr) int { return cmp.Compare(r.start, end) })
	return i > 0 && rs[i-1].end > s.start
}

// ReferencesOf returns the memory that *v refers to.
func ReferencesOf(v any) References {
	var w detaching
	w.walk(reflect.ValueOf(v).Elem())
	return w.met.sorted()
}

// SharedWith returns the path of a part of *v that refers to memory in rs, if there is one.
func SharedWith(v any, rs References) (path string, found bool) {
	w := detaching{wanted: []References{rs}}
	w.walk(reflect.ValueOf(v).Elem())
	return w.Path, w.Found
}

// Detached is the result of Detach and DetachParts.
type Detached struct {
	Originals References // the memory that was replaced by copies
	Bytes     int        // roughly its size
	Found     bool       // some of it is among the wanted references
	Path      string     // of the first such part
}

// Detach replaces each slice, map and pointer of *v by a copy, unless it refers to memory in own.
// *v must be settled. Detach does not write to the memory that it replaces, and does not look
// inside types that encode themselves.
func Detach(v any, own References, wanted []References) Detached {
	w := detaching{copies: true, own: own, wanted: wanted}
	w.walk(reflect.ValueOf(v).Elem())
	w.Originals = w.met.sorted()
	return w.Detached
}

// DetachParts is like Detach, for everything in the parts that have the given memory marks.
func (s *Surface) DetachParts(v any, marks MarkSet, wanted []References) Detached {
	w := detaching{copies: true, wanted: wanted}
	w.parts(s.parts, target(reflect.ValueOf(v)), marks)
	w.Originals = w.met.sorted()
	return w.Detached
}

// detaching is the state of one walk over the references of a value.
type detaching struct {
	Detached
	copies   bool
	own, met References
	wanted   []References
	depth    int
	cycle    bool
}

func (w *detaching) parts(parts []surfacePart, in slot, marks MarkSet) {
	for _, p := range parts {
		switch x := in.field(p.at); {
		case marks&(1<<p.mark) != 0:
			if w.walk(x.value(p.typ)) {
				w.Path = p.path + w.Path
			}
		case p.kind == reflect.Array:
			w.parts(p.inner, x.element(0, 0), marks)
		case p.kind == reflect.Pointer && x.address() != 0:
			w.parts(p.inner, x.follow(), marks)
		}
	}
}

// walk visits v, which is addressable. It reports whether v contains the first wanted reference, in
// which case the caller prepends its step to w.Path.
func (w *detaching) walk(v reflect.Value) (found bool) {
	t, before := v.Type(), w.Found
	w.cycle = w.cycle || w.depth > 4*maxDepth
	if w.cycle {
		return false
	}
	p := referencePlanOf(t)
	if k := t.Kind(); !p.refers || (k != reflect.Struct && k != reflect.Array && v.IsNil()) {
		return false
	}
	v = accessible(v)
	w.depth++
	switch t.Kind() {
	case reflect.Struct:
		for _, f := range p.fields {
			if w.walk(v.Field(f.Index[0])) {
				w.Path = "." + f.Name + w.Path
			}
		}
	case reflect.Interface:
		if refers(v.Elem().Type()) {
			held, n := accessible(v.Elem()), len(w.met)
			w.walk(held)
			if w.copies && len(w.met) > n {
				v.Set(held)
			}
		}
	case reflect.Pointer:
		if w.meet(v, t.Elem().Size()) {
			copyTarget(v)
		}
		w.walk(v.Elem())
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice && w.meet(v, uintptr(v.Cap())*t.Elem().Size()) {
			to := reflect.MakeSlice(t, v.Cap(), v.Cap())
			reflect.Copy(to, v.Slice(0, v.Cap()))
			v.Set(to.Slice(0, v.Len()))
		}
		for i := 0; p.elements && i < v.Len(); i++ {
			if w.walk(v.Index(i)) {
				w.Path = fmt.Sprintf("[%d]%s", i, w.Path)
			}
		}
	case reflect.Map:
		w.mapping(p, v)
	}
	w.depth--
	return w.Found && !before
}

func (w *detaching) mapping(p *referencePlan, v reflect.Value) {
	t, entries := v.Type(), reflect.ValueOf(v.Interface()).MapRange()
	copied := w.meet(v, 1)
	if copied {
		w.Bytes += int(allocatedMap(v.Len(), t.Key().Size()+t.Elem().Size()))
		v.Set(reflect.MakeMapWithSize(t, v.Len()))
	} else if !p.elements {
		return
	}
	for elem := reflect.New(t.Elem()).Elem(); entries.Next(); {
		elem.SetIterValue(entries)
		n := len(w.met)
		if p.elements && w.walk(elem) {
			w.Path = keyStep(entries.Key()) + w.Path
		}
		if copied || (w.copies && len(w.met) > n) {
			v.SetMapIndex(entries.Key(), elem)
		}
	}
}

// meet records the size bytes that v refers to, and reports whether they are to be copied.
func (w *detaching) meet(v reflect.Value, size uintptr) bool {
	s := span{v.Pointer(), v.Pointer() + size}
	if size == 0 || w.own.overlaps(s) {
		return false
	}
	w.Found = w.Found || slices.ContainsFunc(w.wanted, func(rs References) bool { return rs.overlaps(s) })
	w.met = append(w.met, Reference{s, v.UnsafePointer()})
	w.Bytes += int(size)
	return w.copies
}

// copyTarget makes the pointer v point to a copy of its target.
func copyTarget(v reflect.Value) {
	t := v.Type().Elem()
	to := reflect.New(t)
	if !sealed(t) {
		to.Elem().Set(v.Elem())
	} else if b, err := Marshal(v.Interface()); err != nil || Unmarshal(b, to.Interface()) != nil {
		return // The next encoding of the value reports this.
	}
	v.Set(to)
}

// sealed reports whether only the methods of t know how to copy the memory that it refers to.
func sealed(t reflect.Type) bool {
	switch k := t.Kind(); {
	case t == timeType || (k != reflect.Struct && k != reflect.Array) || isFlat(t):
		return false
	case k == reflect.Struct && planOf(t).marshalMsg && len(storedFields(t)) < t.NumField():
		return true
	}
	return opaque(t) || AdapterOf(t) != nil
}

// A referencePlan says where the values of a type refer to memory that Detach can copy.
type referencePlan struct {
	refers   bool
	elements bool // of a slice, array or map: they need a visit
	fields   []reflect.StructField
}

var referencePlans sync.Map // reflect.Type -> *referencePlan

func refers(t reflect.Type) bool { return referencePlanOf(t).refers }

func referencePlanOf(t reflect.Type) *referencePlan {
	if p, ok := referencePlans.Load(t); ok {
		return p.(*referencePlan)
	}
	p := new(referencePlan)
	switch t.Kind() {
	case reflect.Interface:
		p.refers = true
	case reflect.Pointer:
		p.refers = !sealed(t.Elem()) || trusted(t.Elem())
	case reflect.Slice, reflect.Map:
		p.refers, p.elements = true, !opaque(t) && !isFlat(t.Elem()) && t.Elem().Kind() != reflect.String
	case reflect.Array:
		p.refers, p.elements = !sealed(t) && refers(t.Elem()), true
	case reflect.Struct:
		if !sealed(t) {
			p.fields = slices.DeleteFunc(storedFields(t), func(f reflect.StructField) bool { return !refers(f.Type) })
			p.refers = len(p.fields) > 0
		}
	}
	referencePlans.Store(t, p)
	return p
}
