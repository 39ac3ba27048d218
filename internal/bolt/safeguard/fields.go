package safeguard

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
)

// Locks returns the locks that bbolt takes when it starts a read transaction. It fails if this
// version of bbolt lacks them, or if they have other types.
func Locks(db any) (meta *sync.Mutex, mapped *sync.RWMutex, err error) {
	isMutex := func(t reflect.Type) bool { return t == reflect.TypeFor[sync.Mutex]() }
	isRWMutex := func(t reflect.Type) bool { return t == reflect.TypeFor[sync.RWMutex]() }
	m, metaErr := privateField(db, "metalock", isMutex)
	rw, mapErr := privateField(db, "mmaplock", isRWMutex)
	if err := errors.Join(metaErr, mapErr); err != nil {
		return nil, nil, err
	}
	return m.Addr().Interface().(*sync.Mutex), rw.Addr().Interface().(*sync.RWMutex), nil
}

// allocations returns the map in which bbolt records the transaction that allocated each page.
func allocations(db any) (reflect.Value, error) {
	isID := func(t reflect.Type, name string) bool { return t.Name() == name && t.Kind() == reflect.Uint64 }
	allocs, err := privateField(db, "freelist.allocs", func(t reflect.Type) bool {
		return t.Kind() == reflect.Map && isID(t.Key(), "Pgid") && isID(t.Elem(), "Txid")
	})
	if err == nil && allocs.IsNil() {
		err = errors.New("field DB.freelist.allocs is nil")
	}
	return allocs, err
}

// privateField returns the field of db at a dot-separated path, as a value that can be changed. It
// fails unless expected accepts the field's type.
func privateField(db any, path string, expected func(reflect.Type) bool) (reflect.Value, error) {
	v := reflect.ValueOf(db)
	for name := range strings.SplitSeq(path, ".") {
		v = fieldOf(v, name)
	}
	if !v.CanAddr() {
		return reflect.Value{}, fmt.Errorf("field DB.%s is missing", path)
	}
	if !expected(v.Type()) {
		return reflect.Value{}, fmt.Errorf("field DB.%s has the unexpected type %s", path, v.Type())
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem(), nil
}

// fieldOf returns a field of the struct that v is or refers to, or the zero Value.
func fieldOf(v reflect.Value, name string) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.Kind() == reflect.Struct {
		if f, ok := v.Type().FieldByName(name); ok {
			if field, err := v.FieldByIndexErr(f.Index); err == nil { // An embedded pointer may be nil.
				return field
			}
		}
	}
	return reflect.Value{}
}
