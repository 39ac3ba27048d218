package codec

import (
	"bytes"
	"reflect"
	"time"
)

// This file finds places in types and values. It names them as [Change.Path] does.

// Integers returns the integer types whose numbers are stored in a value of type t, each with the
// paths at which it occurs. The path of a map's key ends in "[key]". The fields of a struct that
// occurs several times are listed once.
func Integers(t reflect.Type) map[reflect.Type][]string {
	found := map[reflect.Type][]string{}
	for t.Kind() == reflect.Pointer && t.Name() == "" {
		t = t.Elem()
	}
	root, keys := t, tagKeysOf(t)
	generated := len(keys) > 1
	seen := map[reflect.Type]bool{}
	var visit func(t reflect.Type, path string)
	visit = func(t reflect.Type, path string) {
		switch {
		case t.Kind() != reflect.Pointer && HasOwnEncoding(t) && !(generated && t == root), seen[t]:
			return
		case t.Kind() >= reflect.Int && t.Kind() <= reflect.Uint64:
			found[t] = append(found[t], path)
			return
		}
		seen[t] = true
		switch t.Kind() {
		case reflect.Struct:
			for _, f := range layoutOf(t, keys).fields {
				visit(f.typ, fieldPath(path, f.name))
			}
			return
		case reflect.Interface:
			if !generated && !DocumentsOnly[root] {
				for _, v := range variantsOf(t) {
					visit(v.typ, variantPath(v.name))
				}
			}
			return
		case reflect.Map:
			visit(t.Key(), path+"[key]")
			visit(t.Elem(), path)
		case reflect.Pointer, reflect.Slice, reflect.Array:
			visit(t.Elem(), path)
		}
		delete(seen, t)
	}
	visit(t, "")
	return found
}

// NonZeroFields returns the paths of the fields that hold something other than their zero value,
// anywhere in *p. An empty map counts, because a nil map cannot be written to. An empty slice does
// not. *p must have been decoded, so that it has no cycle.
func NonZeroFields(p any) map[string]bool {
	found := map[string]bool{}
	root := reflect.ValueOf(p).Elem()
	keys := tagKeysOf(root.Type())
	var visit func(v reflect.Value, path string) bool
	visit = func(v reflect.Value, path string) (set bool) {
		t := v.Type()
		switch kind := t.Kind(); {
		case v.IsZero():
		case kind == reflect.Pointer:
			visit(v.Elem(), path)
			return true
		case kind == reflect.Interface:
			if name, ok := NameOfType(v.Elem().Type()); ok {
				visit(v.Elem(), variantPath(name))
			}
			return true
		case t == timeType:
			return !v.CanInterface() || !v.Interface().(time.Time).IsZero()
		case HasOwnEncoding(t) && path != "":
			return !encodesAsZero(v)
		case kind == reflect.Struct:
			for _, f := range layoutOf(t, keys).fields {
				field, err := v.FieldByIndexErr(f.at)
				for _, name := range [...]string{f.name, f.alias()} { // A Change uses the old name.
					if at := fieldPath(path, name); err == nil && name != "" && visit(field, at) {
						found[at], set = true, true
					}
				}
			}
		case kind == reflect.Slice || kind == reflect.Array:
			set = kind == reflect.Slice && v.Len() > 0
			for i := range v.Len() {
				set = visit(v.Index(i), path) || set
			}
		case kind == reflect.Map:
			for entry := v.MapRange(); entry.Next(); {
				visit(entry.Value(), path)
			}
			return true
		default:
			return true
		}
		return set
	}
	visit(root, "")
	return found
}

// encodesAsZero reports whether v is stored like the zero value of its type.
func encodesAsZero(v reflect.Value) bool {
	if !v.CanInterface() {
		return false
	}
	p := reflect.New(v.Type())
	zero, zeroErr := Marshal(p.Interface())
	p.Elem().Set(v)
	b, err := Marshal(p.Interface())
	return zeroErr == nil && err == nil && bytes.Equal(b, zero)
}

// tagKeysOf returns the keys of the struct tags that name the fields in a state or an event.
func tagKeysOf(t reflect.Type) []string {
	if planOf(t).marshalMsg {
		return []string{"msg", "msgpack"}
	}
	return []string{"msgpack"}
}

func fieldPath(parent, name string) string {
	if parent == "" {
		return name
	}
	return parent + "." + name
}
