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

// onceDone is the offset of the atomic.Bool in which a sync.Once records that it has run, and
// onceState that of the state of its mutex. They are negative if this version of Go has no such
// fields.
var (
	onceDone  = offsetOf(onceType, reflect.TypeFor[atomic.Bool](), "done")
	onceState = offsetOf(onceType, reflect.TypeFor[int32](), "m", "mu", "state")
)

// offsetOf returns the offset of a nested field of t, or -1 if there is none of the type want.
func offsetOf(t, want reflect.Type, path ...string) (offset int) {
	for _, name := range path {
		if t.Kind() != reflect.Struct {
			return -1
		}
		f, ok := t.FieldByName(name)
		if !ok {
			return -1
		}
		t, offset = f.Type, offset+int(f.Offset)
	}
	if t != want {
		return -1
	}
	return offset
}

func doneAt(once address) *atomic.Bool { return at[atomic.Bool](once.add(uintptr(onceDone))) }

// hasBegun reports whether a Once has called its function. The function may itself save the game,
// and until it returns, only the Once's mutex shows that it was called. Do sets done before it
// unlocks, so the mutex is read first.
func hasBegun(once address) bool {
	const locked = 1
	return at[atomic.Int32](once.add(uintptr(onceState))).Load()&locked != 0 || doneAt(once).Load()
}

// planLock fills in p if its type belongs to package sync, and reports whether it did.
func (c *Codec) planLock(p *plan, where string) bool {
	switch t := p.typ; {
	case t == onceType && min(onceDone, onceState) < 0:
		p.problem = "is a sync.Once, which this release of savepoint cannot read in this version of Go: upgrade savepoint"
	case t == onceType:
		p.op, p.once = opOnce, true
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

// addLocks lets interfaces hold the locks of package sync. It also gives names to the locks in
// external values, such as "hub.mu", so that a game that points to one does so again after a load.
func (c *Codec) addLocks() {
	c.addConcrete("*sync.Mutex", reflect.PointerTo(mutexType), true)
	c.addConcrete("*sync.RWMutex", reflect.PointerTo(rwMutexType), true)
	c.addConcrete("sync.RLocker", rLockerType, true)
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

// inUse reports whether references of the type p may be in use while they are decoded. During
// Restore the caller may hold the locks that they lead to, and goroutines that want those locks
// read the references. So one that is set keeps its target, and is not even written.
func (d *decoder) inUse(p *plan) bool { return d.update != nil && p.locks && !p.once }

// keepsEntries reports whether a map of the type p is in use, and so only gains entries. Keys with
// references do not match the restored ones.
func (d *decoder) keepsEntries(p *plan) bool { return d.inUse(p) && !p.key.refs }

// adoptLock is called before the reference at a, which is in use, is bound to o. Its locks become
// the memory of o, if they exist and fit. It reports whether the reference is then already right.
func (d *decoder) adoptLock(p *plan, a address, o *object) (bound bool) {
	existing := *at[address](a)
	switch {
	case p.op == opMap && !d.keepsEntries(p):
		return false
	case existing.isNil() || d.bound[a] || (p.op == opSlice && at[sliceHeader](a).cap < o.len):
		d.bound[a] = true
		return false
	case o.at != existing:
		o.at, d.again = existing, true // Earlier references to o are now wrong.
	}
	return p.op != opSlice || at[sliceHeader](a).len == o.len
}

// addLockEntries adds to the map m, which is in use, the entries at d.b[i] that it lacks.
func (d *decoder) addLockEntries(p *plan, m reflect.Value, i int) int {
	stored := reflect.MakeMap(p.typ)
	i = d.entries(p, i, reflect.Value{}, stored.SetMapIndex)
	d.finish = append(d.finish, func() {
		for k, v := range stored.Seq2() {
			if !m.MapIndex(k).IsValid() {
				m.SetMapIndex(k, v)
			}
		}
	})
	return i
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
