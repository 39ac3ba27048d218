package compat

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// describe returns a text that is equal for two realms only if they have the same values and share
// the same memory. Unlike reflect.DeepEqual, it distinguishes a shared value from an equal copy.
// The text does not depend on how package keep encodes a game.
func describe(r *Realm) string {
	d := describer{}
	d[place{reflect.ValueOf(standardRules).Pointer(), reflect.TypeFor[ruleSet]()}] = "standardRules"
	return d.value(reflect.ValueOf(r).Elem(), "realm")
}

// A describer holds the path at which each variable or map was first seen. It describes any later
// occurrence as "=path".
type describer map[place]string

type place struct {
	address uintptr
	typ     reflect.Type
}

func (d describer) seen(p place, path string) (first string, ok bool) {
	if first, ok = d[p]; !ok {
		d[p] = path
	}
	return "=" + first, ok
}

func (d describer) value(v reflect.Value, path string) string {
	if v.CanAddr() {
		if first, ok := d.seen(place{v.Addr().Pointer(), v.Type()}, path); ok {
			return first
		}
	}
	if v.CanInterface() {
		if s, ok := v.Interface().(fmt.Stringer); ok {
			return fmt.Sprint(s)
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		if v.IsNil() {
			return "nil"
		}
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		return "&" + d.value(v.Elem(), path)
	case reflect.Interface:
		return fmt.Sprintf("%v(%s)", v.Elem().Type(), d.value(v.Elem(), path))
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "mu" {
				parts = append(parts, name+":"+d.value(v.Field(i), path+"."+name))
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			parts = append(parts, d.value(v.Index(i), fmt.Sprintf("%s[%d]", path, i)))
		}
	case reflect.Map:
		if first, ok := d.seen(place{v.Pointer(), v.Type()}, path); ok {
			return first
		}
		// A key that is a pointer has been seen before, so the order of this loop has no effect.
		values := map[string]reflect.Value{}
		for key, value := range v.Seq2() {
			text := d.value(key, path)
			parts, values[text] = append(parts, text), value
		}
		slices.Sort(parts)
		for i, key := range parts {
			parts[i] += ":" + d.value(values[key], path+"["+key+"]")
		}
	case reflect.String:
		return "'" + v.String() + "'"
	default:
		return fmt.Sprint(v)
	}
	return "{" + strings.Join(parts, " ") + "}"
}
