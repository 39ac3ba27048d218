package view

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
)

// maxDepth is the deepest nesting that detach copies. It stops the recursion in a map or slice that
// contains itself.
const maxDepth = 1000

// detach returns a deep copy of a view. It fails if the view contains anything but plain data. A
// function, a channel or an unexported pointer may refer to the state in a way that detach cannot
// follow. A pointer to a struct with unexported fields may be a lock or a sentinel error, for which
// a copy is no substitute.
func detach[V any](seen V) (V, error) {
	if flat(reflect.TypeFor[V]()) {
		return seen, nil
	}
	var c copier
	detached := seen
	err := c.replace(reflect.ValueOf(&detached).Elem(), 0)
	return detached, err
}

// A copier makes one deep copy.
type copier struct {
	// These fields map each pointer to its copy, so that equal pointers stay equal. The first n
	// entries are in few, because most views have too few pointers to be worth a map.
	few      [4]copied
	n        int
	pointers map[any]reflect.Value
}

type copied struct {
	original any
	copy     reflect.Value
}

func (c *copier) find(original any) (reflect.Value, bool) {
	for _, known := range c.few[:c.n] {
		if known.original == original {
			return known.copy, true
		}
	}
	p, ok := c.pointers[original]
	return p, ok
}

func (c *copier) add(original any, p reflect.Value) {
	switch {
	case c.n < len(c.few):
		c.few[c.n] = copied{original, p}
		c.n++
	case c.pointers == nil:
		c.pointers = map[any]reflect.Value{original: p}
	default:
		c.pointers[original] = p
	}
}

// replace replaces everything that the addressable value v refers to by a copy.
func (c *copier) replace(v reflect.Value, depth int) error {
	t := v.Type()
	switch {
	case flat(t):
		return nil
	case depth > maxDepth:
		return errors.New("it is nested too deeply")
	case t.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if err := c.replace(v.Field(i), depth+1); err != nil {
				return err
			}
		}
		return nil
	case t.Kind() == reflect.Array:
		return c.elements(v, depth)
	case v.IsZero():
		return nil
	case !v.CanSet():
		return fmt.Errorf("it has an unexported field of type %s", t)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return c.pointer(v, depth)
	case reflect.Slice:
		s := reflect.MakeSlice(t, v.Len(), v.Len())
		reflect.Copy(s, v)
		v.Set(s)
		return c.elements(s, depth)
	case reflect.Map:
		return c.entries(v, depth)
	case reflect.Interface:
		e := reflect.New(v.Elem().Type()).Elem()
		e.Set(v.Elem())
		err := c.replace(e, depth+1)
		v.Set(e)
		return err
	}
	return fmt.Errorf("it contains a %s", t)
}

func (c *copier) elements(v reflect.Value, depth int) error {
	if flat(v.Type().Elem()) {
		return nil
	}
	for i := range v.Len() {
		if err := c.replace(v.Index(i), depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (c *copier) pointer(v reflect.Value, depth int) error {
	original, target := v.Interface(), v.Type().Elem()
	if p, ok := c.find(original); ok {
		v.Set(p)
		return nil
	}
	if traitsOf(target).private { // It may be a lock, or a sentinel error.
		return fmt.Errorf("it points to a %s, which has unexported fields", target)
	}
	p := reflect.New(target)
	p.Elem().Set(v.Elem())
	c.add(original, p)
	v.Set(p)
	return c.replace(p.Elem(), depth+1)
}

func (c *copier) entries(v reflect.Value, depth int) error {
	t := v.Type()
	m, key, value := reflect.MakeMapWithSize(t, v.Len()), reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
	for entry := v.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		value.SetIterValue(entry)
		if err := errors.Join(c.replace(key, depth+1), c.replace(value, depth+1)); err != nil {
			return err
		}
		m.SetMapIndex(key, value)
	}
	v.Set(m)
	return nil
}

// traits describes the values of a type. It covers their own fields and array elements, but not the
// values that they point to.
type traits struct {
	refers  bool // it can refer to memory that may change
	private bool // it has unexported fields
}

var knownTraits sync.Map // traits by reflect.Type

// flat reports whether a plain assignment copies a value of type t completely, because the value
// cannot refer to memory that may change.
func flat(t reflect.Type) bool { return !traitsOf(t).refers }

func traitsOf(t reflect.Type) (all traits) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return traits{refers: true}
	case reflect.Array:
		return traitsOf(t.Elem())
	case reflect.Struct:
	default:
		return traits{}
	}
	if known, ok := knownTraits.Load(t); ok {
		return known.(traits)
	}
	if !t.ConvertibleTo(reflect.TypeFor[time.Time]()) { // A time's Location never changes.
		for f := range t.Fields() {
			part := traitsOf(f.Type)
			all.refers = all.refers || part.refers
			all.private = all.private || part.private || !f.IsExported() && !(f.Anonymous && f.Type.Kind() == reflect.Struct)
		}
	}
	knownTraits.Store(t, all)
	return all
}
