package graph

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
)

// This file stores the types of package sync, except Map.
//
// A lock has no contents, but it has an identity. It is stored as a struct without fields, so that
// pointers to it are shared like any others. A lock that is itself a field is not written at all,
// but pointers into it are; see plan.lockFields. A Once is stored as a boolean, and a Cond as its
// Locker.

var (
	onceType    = reflect.TypeFor[sync.Once]()
	condType    = reflect.TypeFor[sync.Cond]()
	lockerType  = reflect.TypeFor[sync.Locker]()
	mutexType   = reflect.TypeFor[sync.Mutex]()
	rwMutexType = reflect.TypeFor[sync.RWMutex]()
	rLockerType = reflect.TypeOf(new(sync.RWMutex).RLocker()) // It points to the RWMutex.
)

func isLock(t reflect.Type) bool {
	return t == mutexType || t == rwMutexType || t == reflect.TypeFor[sync.WaitGroup]()
}

func isSynchronizing(t reflect.Type) bool {
	return isLock(t) || t == onceType || t == condType || t == lockerType
}

// isLockField reports whether t is a lock, or an array of locks.
func isLockField(t reflect.Type) bool {
	for t.Kind() == reflect.Array {
		t = t.Elem()
	}
	return isLock(t)
}

// onceDone is the offset of the atomic.Bool in which a sync.Once records that it has run. It is
// negative if this version of Go has no such field.
var onceDone = func() int {
	if f, ok := onceType.FieldByName("done"); ok && f.Type == reflect.TypeFor[atomic.Bool]() {
		return int(f.Offset)
	}
	return -1
}()

func doneAt(once address) *atomic.Bool { return at[atomic.Bool](once.add(uintptr(onceDone))) }

// planLock fills in p if its type belongs to package sync, and reports whether it did.
func (c *Codec) planLock(p *plan, where string) bool {
	switch t := p.typ; {
	case t == onceType && onceDone < 0:
		p.problem = "is a sync.Once, which this release of savepoint cannot read in this version of Go: upgrade savepoint"
	case t == onceType:
		p.op = opOnce
	case t == rLockerType:
		p.op, p.elem = opPointer, c.plan(rwMutexType, where)
	case isLock(t):
		p.op, p.name = opStruct, t.Name()
	case t == condType:
		l, _ := t.FieldByName("L")
		p.op, p.name = opStruct, t.Name()
		c.setFields(p, []field{{name: l.Name, goName: l.Name, offset: l.Offset, typ: l.Type, reason: reasonLock}})
	default:
		return false
	}
	p.locks = true
	return true
}

// addLocks lets a sync.Locker hold the locks of package sync. It also gives names to the locks in
// external values, such as "hub.mu", so that a game that points to one does so again after a load.
func (c *Codec) addLocks() {
	if c.plans[lockerType] != nil {
		c.addConcrete("*sync.Mutex", reflect.PointerTo(mutexType), true)
		c.addConcrete("*sync.RWMutex", reflect.PointerTo(rwMutexType), true)
		c.addConcrete("sync.RLocker", rLockerType, true)
	}
	for _, name := range slices.Sorted(maps.Keys(c.external)) {
		if v := c.external[name]; isReference(v) && v.Kind() == reflect.Pointer {
			c.nameLocks(name, v.Type().Elem(), addressOf(v))
		}
	}
}

// nameLocks names the locks in the value of type t at a, and those that its fields point to.
func (c *Codec) nameLocks(name string, t reflect.Type, a address) {
	add := func(name string, v reflect.Value) {
		if id := (externalID{v.Type(), addressOf(v)}); c.externals[id] == "" && !c.external[name].IsValid() {
			c.externals[id], c.externalLocks[name] = name, v
		}
	}
	switch {
	case t.Kind() == reflect.Pointer && isSynchronizing(t.Elem()) && !at[address](a).isNil():
		c.nameLocks(name, t.Elem(), *at[address](a))
	case t.Kind() != reflect.Struct:
	case isSynchronizing(t):
		add(name, a.pointer(t))
		if t == rwMutexType {
			add(name+".RLocker", reflect.ValueOf(at[sync.RWMutex](a).RLocker()))
		}
	case t.PkgPath() != "sync":
		for f := range t.Fields() {
			c.nameLocks(name+"."+f.Name, f.Type, a.add(f.Offset))
		}
	}
}

// embeddedLock returns a pointer to the mutex that the target of v embeds, as in sync.NewCond(room).
// The result is invalid if there is none.
func embeddedLock(v reflect.Value) reflect.Value {
	if v.Kind() != reflect.Pointer || v.IsNil() || v.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	for _, t := range []reflect.Type{mutexType, rwMutexType} {
		sf, ok := v.Type().Elem().FieldByName(t.Name())
		if !ok || !sf.Anonymous {
			continue
		}
		switch f, err := v.Elem().FieldByIndexErr(sf.Index); {
		case err != nil:
		case sf.Type == t:
			return addressOf(f.Addr()).pointer(t)
		case sf.Type == reflect.PointerTo(t) && !f.IsNil():
			return addressOf(f).pointer(t)
		}
	}
	return reflect.Value{}
}

// lockField decodes an optional field that refers to locks. Register does not compare the locks
// that are fields, so one may have been removed. That does not keep the game from loading.
func (d *decoder) lockField(p *plan, a address, i int) (next int) {
	before := d.position
	defer func() {
		x := recover()
		if err, ok := x.(*Error); ok {
			d.position, next = before, d.drop(i)
			d.warn(fmt.Sprintf("the field %s does not share its lock after a load, so set it in Kind.Attach: it %v", d.place.field.goName, err.Err))
			revive(p.typ, a)
		} else if x != nil {
			panic(x)
		}
	}()
	if p.typ == lockerType || p.typ == reflect.PointerTo(condType) {
		d.lockers = append(d.lockers, a.value(p.typ))
	}
	return d.value(p.elem, a, i)
}

// lockNamed returns the field of a struct that a stored pointer to a lock names. If that field has
// been renamed, it is the only one of the right type.
func (p *plan) lockNamed(name string, want *plan) *field {
	var only []*field
	for i := range p.lockFields {
		f := &p.lockFields[i]
		if f.name == name {
			return f
		}
		if f.plan == want {
			only = append(only, f)
		}
	}
	if len(only) != 1 {
		return nil
	}
	return only[0]
}

// adoptLock is called before the reference at a, which leads to locks, is bound to o. During
// Restore the caller may hold those locks, so they become the memory of o, if they exist and fit.
func (d *decoder) adoptLock(p *plan, a address, o *object) {
	existing := *at[address](a)
	switch {
	case d.reuse == nil || p.op == opMap:
	case existing.isNil() || d.bound[a] || p.op == opSlice && at[sliceHeader](a).len != o.len:
		d.bound[a] = true
	case o.at != existing:
		o.at, d.again = existing, true // Earlier references to o are now wrong.
	}
}

// hideLockers sets each Cond and Locker to nil whose mutex is neither a field in the game nor
// external, and returns a function that sets those again that are still nil. The mutex may have
// been the server's, in which case only Kind.Attach can restore it, and it sets what is nil.
func (d *decoder) hideLockers() (show func()) {
	loose := map[address]bool{}
	for _, o := range d.objects {
		if o.len == pointerNode && isLock(o.plan.typ) {
			loose[o.at] = true
		}
	}
	var hidden, values []reflect.Value
	for _, v := range d.lockers {
		locker := v
		if v.Kind() == reflect.Pointer && !v.IsNil() {
			locker = v.Elem().FieldByName("L")
		}
		if !locker.IsNil() && isReference(locker.Elem()) && loose[addressOf(locker.Elem())] {
			hidden, values = append(hidden, v), append(values, reflect.ValueOf(v.Interface()))
		}
	}
	for _, v := range hidden {
		v.SetZero()
	}
	return func() {
		for i, v := range hidden {
			if v.IsNil() {
				v.Set(values[i])
			}
		}
	}
}
