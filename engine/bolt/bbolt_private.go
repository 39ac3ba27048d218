package bolt

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"time"
)

// This file contains every use of bbolt's private fields. An application may select a version of
// bbolt with different fields, so each use needs a warning in warnOfBbolt.

// testedBbolt is the version of bbolt that go.mod requires.
const testedBbolt = "v1.5.1"

// warnOfBbolt logs each safeguard that does not work with db, a *bbolt.DB. No write transaction may
// be running.
func warnOfBbolt(log *slog.Logger, path string, db any, readOnly bool) {
	warn := func(loss string, err error) {
		log.Warn("this version of bbolt is not fully supported: "+loss+"; build with go.etcd.io/bbolt "+testedBbolt+", or upgrade savepoint", "file", path, "error", err)
	}
	if _, _, err := bboltLocks(db); err != nil {
		warn("if the file is truncated or becomes unreadable while it is open, reads, writes and Close may block forever instead of failing, and a write that grows the file may wait for a program that is copying it", err)
	}
	if readOnly { // The file does not grow, and bbolt has not loaded its free list.
		return
	}
	if _, err := bboltAllocs(db); err != nil {
		warn("while the file is being copied, it may grow with every transaction, because new pages are not reused", err)
	}
}

// bboltLocks returns the locks that bbolt takes when it starts a read transaction.
func bboltLocks(db any) (meta *sync.Mutex, mapped *sync.RWMutex, err error) {
	isMutex := func(t reflect.Type) bool { return t == reflect.TypeFor[sync.Mutex]() }
	isRWMutex := func(t reflect.Type) bool { return t == reflect.TypeFor[sync.RWMutex]() }
	m, metaErr := privateField(db, "metalock", isMutex)
	rw, mapErr := privateField(db, "mmaplock", isRWMutex)
	if err := errors.Join(metaErr, mapErr); err != nil {
		return nil, nil, err
	}
	return m.Addr().Interface().(*sync.Mutex), rw.Addr().Interface().(*sync.RWMutex), nil
}

// bboltAllocs returns the map in which bbolt records the transaction that allocated each page.
func bboltAllocs(db any) (reflect.Value, error) {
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

// unlockAfterPanic releases the locks that bbolt leaves held if it cannot read the meta pages while
// starting a read transaction, for example because another program has just truncated the file.
// These are db.metalock and a read lock on db.mmaplock. Otherwise every running transaction would
// block forever when it ends, and Close would wait for those transactions.
//
// It does nothing if the locks cannot be found, or if bbolt has released metalock itself.
func unlockAfterPanic(db any) {
	lock, mapped, err := bboltLocks(db)
	if err != nil {
		return // Open has logged it
	}
	for range unlockTries { // a later version of bbolt may release them itself
		if lock.TryLock() {
			lock.Unlock()
			return
		}
		time.Sleep(time.Millisecond)
	}
	mapped.RUnlock()
	lock.Unlock()
}

// unlockTries is how many milliseconds a lock must be held before it counts as abandoned. Other
// transactions hold it for microseconds.
const unlockTries = 100

// noteGrowth tells bbolt that transaction tx appended the pages [from, to) to the file, so that
// bbolt can reuse them while an old read transaction is open, as during a copy.
//
// In that situation, bbolt reuses a freed page only if it knows that the page was allocated after
// the read transaction began. It records that only for pages taken from its free list. Without
// noteGrowth, every transaction would grow the file once that list is empty.
//
// It does nothing if bbolt's record cannot be found. No write transaction may be running.
func noteGrowth(db any, tx uint64, from, to int64) {
	allocs, err := bboltAllocs(db)
	if err != nil {
		return // Open has logged it
	}
	by := reflect.ValueOf(tx).Convert(allocs.Type().Elem())
	for page := from; page < to; page++ {
		allocs.SetMapIndex(reflect.ValueOf(page).Convert(allocs.Type().Key()), by)
	}
}
