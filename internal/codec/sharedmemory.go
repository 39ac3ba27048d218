package codec

import (
	"fmt"
	"reflect"
)

// SharedMemory compares the values that a and b point to, which have the same type. It
// returns the path of a pointer, map or slice that refers to the same memory in both. It ignores
// unexported fields, in which types such as time.Time share memory that never changes.
func SharedMemory(a, b any) (path string, shared bool) {
	return sharedIn(reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem(), 0)
}

func sharedIn(a, b reflect.Value, depth int) (path string, shared bool) {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() || depth > 4*maxDepth {
		return "", false
	}
	if ownsMemory(a) && a.Pointer() == b.Pointer() {
		return "", true
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return sharedIn(a.Elem(), b.Elem(), depth+1)
	case reflect.Slice, reflect.Array:
		for i := range min(a.Len(), b.Len()) {
			if k := a.Type().Elem().Kind(); k < reflect.Array || k == reflect.String {
				break
			}
			if path, shared := sharedIn(a.Index(i), b.Index(i), depth+1); shared {
				return fmt.Sprintf("[%d]%s", i, path), true
			}
		}
	case reflect.Map:
		for key, elem := range a.Seq2() {
			if path, shared := sharedIn(elem, b.MapIndex(key), depth+1); shared {
				return AnyKey + path, true
			}
		}
	case reflect.Struct:
		for _, f := range storedFields(a.Type()) {
			if path, shared := sharedIn(a.FieldByIndex(f.Index), b.FieldByIndex(f.Index), depth+1); shared {
				return "." + f.Name + path, true
			}
		}
	}
	return "", false
}

// ownsMemory reports whether v is a pointer, map or slice through which memory can be written.
func ownsMemory(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map:
		return !v.IsNil()
	case reflect.Pointer:
		return !v.IsNil() && v.Type().Elem().Size() > 0
	case reflect.Slice:
		return v.Cap() > 0 && v.Type().Elem().Size() > 0
	}
	return false
}
