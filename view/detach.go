package view

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
)

// maxDepth is the nesting at which detach takes a value to be cyclic.
const maxDepth = 256

// detach replaces everything that v refers to with a copy, and does not write to the originals.
// Unlike the copy of a state, the result is exact: views are not stored, so struct tags, time zones
// and the types in interfaces must make no difference.
func detach(v reflect.Value, depth int) error {
	t := v.Type()
	switch {
	case selfContained(t) || v.IsZero():
		return nil
	case depth == 0:
		return errors.New("it is cyclic or nested too deeply")
	case !v.CanSet() && t.Kind() != reflect.Struct: // An embedded struct may have exported fields.
		return fmt.Errorf("it contains a %v in an unexported field", t)
	}
	switch t.Kind() {
	case reflect.Struct:
		return detachEach(v.NumField(), v.Field, depth)
	case reflect.Array:
		return detachEach(v.Len(), v.Index, depth)
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(t, 0, v.Len()), v))
		if selfContained(t.Elem()) {
			return nil
		}
		return detachEach(v.Len(), v.Index, depth)
	case reflect.Pointer, reflect.Interface:
		c := reflect.New(v.Elem().Type()).Elem()
		c.Set(v.Elem())
		err := detach(c, depth-1)
		if t.Kind() == reflect.Pointer {
			c = c.Addr()
		}
		v.Set(c)
		return err
	case reflect.Map:
		if selfContained(t.Key()) {
			return detachMap(v, depth)
		}
	}
	return fmt.Errorf("it contains a %v", t)
}

func detachEach(n int, part func(int) reflect.Value, depth int) error {
	for i := range n {
		if err := detach(part(i), depth-1); err != nil {
			return err
		}
	}
	return nil
}

func detachMap(v reflect.Value, depth int) error {
	t := v.Type()
	m := reflect.MakeMapWithSize(t, v.Len())
	key := reflect.New(t.Key()).Elem()
	elem := reflect.New(t.Elem()).Elem()
	for entries := v.MapRange(); entries.Next(); {
		key.SetIterKey(entries)
		elem.SetIterValue(entries)
		if err := detach(elem, depth-1); err != nil {
			return err
		}
		m.SetMapIndex(key, elem)
	}
	v.Set(m)
	return nil
}

// plainError is the type of most sentinel errors, which a copy would not match.
var plainError = reflect.TypeOf(errors.New(""))

var selfContainedStructs sync.Map // reflect.Type -> bool

// selfContained reports whether the values of type t refer to nothing mutable.
func selfContained(t reflect.Type) bool {
	switch k := t.Kind(); k {
	case reflect.Array:
		return selfContained(t.Elem())
	case reflect.Struct:
		if known, ok := selfContainedStructs.Load(t); ok {
			return known.(bool)
		}
		all := true
		for i := range t.NumField() {
			all = all && selfContained(t.Field(i).Type)
		}
		selfContainedStructs.Store(t, all)
		return all
	default:
		return k <= reflect.Complex128 || k == reflect.String || t == plainError || t == reflect.TypeFor[*time.Location]()
	}
}
