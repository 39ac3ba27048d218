package graph

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file decodes pointers, slices and maps, which may refer to objects elsewhere in the
// document.

// An object is the decoder's counterpart of a node: the memory that it has allocated for a pointer
// target, slice or map.
type object struct {
	nodeKey
	id       uint32 // 0 if it has none
	at       address
	offset   int     // of its value in the document
	old      address // during Restore, the counterpart of a map
	home     place
	detached bool
	pass     int // the decoding pass in which it was last filled or queued
}

// hasLastingID reports whether the ID of o identifies it throughout the game's history.
func (o *object) hasLastingID() bool { return o.id >= minRandomID && o.isResource() }

// A pendingObject identifies an entry in the table of objects that has yet to be decoded. via and
// place are the type and the place of a reference to it.
type pendingObject struct {
	id        uint32
	via       *plan
	place     place
	reversing need // see position
}

// indexObjects fills d.stored with the index of each value in the table of objects.
func (d *decoder) indexObjects() {
	d.stored = map[uint32]int{}
	n, i, ok := codec.ReadMap(d.b, 0)
	if !ok {
		d.mismatch(d.root, 0)
	}
	for range min(n, 2) { // Only MetaKey can come before objectsKey.
		if key, value, _ := codec.ReadString(d.b, i); string(key) == objectsKey {
			count, i, ok := codec.ReadMap(d.b, value)
			if !ok {
				d.failf("has an invalid object table")
			}
			for range count {
				d.stored[d.id(i)] = codec.Skip(d.b, i, 1)
				i = codec.Skip(d.b, i, 2)
			}
		}
		i = codec.Skip(d.b, i, 2)
	}
}

// drop skips a stored value whose field or type no longer exists. Other fields may still refer to
// objects inside that value, so drop adds those objects to d.stored, as if they were in the table
// of objects.
func (d *decoder) drop(i int) (next int) {
	n, next, isMap := codec.ReadMap(d.b, i)
	if isMap {
		if id, body, ok := d.identified(i); ok {
			d.stored[id] = body
		}
		n *= 2
	} else {
		n, next, _ = codec.ReadArray(d.b, i)
		if codec.ClassOf(d.b[i]) != codec.Array {
			return codec.Skip(d.b, i, 1)
		}
	}
	for range n {
		next = d.drop(next)
	}
	return next
}

func (d *decoder) id(i int) uint32 {
	id, _, ok := codec.ReadUint(d.b, i)
	if !ok || id > maxID {
		d.failf("has an invalid object ID")
	}
	return uint32(id)
}

// firstKey returns the first key of the map at d.b[i], the index of that key's value, and the
// number of entries in the map. It returns zero values if there is no map, or if the map is empty.
func (d *decoder) firstKey(i int) (key []byte, value, size int) {
	size, i, ok := codec.ReadMap(d.b, i)
	if !ok || size == 0 {
		return nil, 0, 0
	}
	key, value, _ = codec.ReadString(d.b, i)
	return key, value, size
}

// identified returns the ID of the value at d.b[i]; ok is false if the value has none. If the value
// is wrapped as {"$id": id, "$value": v}, body is the index of v. Otherwise body is i.
func (d *decoder) identified(i int) (id uint32, body int, ok bool) {
	key, value, size := d.firstKey(i)
	if string(key) != idKey {
		return 0, i, false
	}
	if size == 2 {
		if second, body, _ := codec.ReadString(d.b, codec.Skip(d.b, value, 1)); string(second) == valueKey {
			i = body
		}
	}
	return d.id(value), i, true
}

// externalRef reports whether d.b[i] is the name of an external value. If so, it stores that value
// at a.
func (d *decoder) externalRef(p *plan, a address, i int) bool {
	key, value, _ := d.firstKey(i)
	if string(key) != externalKey {
		return false
	}
	name, _, _ := codec.ReadString(d.b, value)
	if d.texts != nil {
		d.texts[string(name)] = true
	}
	v, ok := d.external[string(name)]
	if !ok {
		v, ok = d.externalLocks[string(name)]
	}
	switch {
	case d.inUse(p) && !a.value(p.typ).IsNil():
	case ok && v.Type().AssignableTo(p.typ):
		if old := a.value(p.typ); !isReference(v) || !refersTo(old, v) {
			old.Set(v)
		}
	case d.dropped[string(name)]:
		d.reset(p, a)
	default:
		d.failf("refers to the external value %.60q, and Kind.External has no %v under that name", name, p.typ)
	}
	return true
}

// refersTo reports whether x is the pointer or map v, or is an interface that holds it.
func refersTo(x, v reflect.Value) bool {
	if x.Kind() == reflect.Interface {
		x = x.Elem()
	}
	return isReference(x) && x.Type() == v.Type() && addressOf(x) == addressOf(v)
}

// reference decodes the pointer, slice or map at a.
func (d *decoder) reference(p *plan, a address, i int) int {
	key, value, size := d.firstKey(i)
	if r := d.reversing.reversal; r != nil && p.op != opPointer && (string(key) == refKey || string(key) == atKey || string(key) == idKey) {
		r.shares = true
	}
	switch {
	case string(key) == refKey:
		d.bind(p, a, d.resolve(p, d.id(value)))
	case string(key) == atKey:
		d.bind(p, a, d.resolveInner(p, i, value))
	case d.externalRef(p, a, i):
	case string(key) == idKey:
		id, body, _ := d.identified(i)
		if _, inTable := d.stored[id]; inTable { // See drop.
			d.bind(p, a, d.resolve(p, id))
			break
		}
		o := d.objects[id]
		if o == nil {
			o = d.create(p, id, body)
			d.objects[id] = o
		} else if o.pass == d.pass || o.nodeKey != d.keyFor(p, body) {
			d.failf("has the object ID %d, which another value already uses", id)
		}
		o.pass = d.pass
		d.bind(p, a, o)
		reversing := d.reversing
		d.reversing = need{} // The object is shared, so a plain value is its home only by chance.
		next := d.fill(p, o, body)
		d.reversing = reversing
		return next
	default:
		if string(key) == valueKey && size == 1 && p.op == opPointer {
			i = value
		}
		o := d.create(p, 0, i)
		d.bind(p, a, o)
		return d.fill(p, o, i)
	}
	return codec.Skip(d.b, i, 1)
}

// keyFor returns the nodeKey, without an address, for the stored value at d.b[i]. p is the plan of
// the pointer, slice or map that refers to the value.
func (d *decoder) keyFor(p *plan, i int) nodeKey {
	if p.conv != nil {
		return nodeKey{plan: p, len: convertedNode}
	}
	switch p.op {
	case opPointer:
		return nodeKey{plan: p.elem, len: pointerNode}
	case opMap:
		return nodeKey{plan: p.identity, len: mapNode}
	}
	return nodeKey{plan: p.elem, len: d.length(p, i)}
}

// create allocates memory for the stored value at d.b[i], without decoding it. During Restore, it
// reuses the memory of the same object in the graph, if there is one.
func (d *decoder) create(p *plan, id uint32, i int) *object {
	o := &object{nodeKey: d.keyFor(p, i), id: id, offset: i}
	if o.len > 0 && uint64(o.len)*uint64(p.elem.size) > 4*defaultMaxBytes {
		d.failf("%w: its %d elements need too much memory", ErrTooLarge, o.len)
	}
	if d.update != nil && o.len == pointerNode {
		if old, ok := d.resources[id]; ok && old.plan == o.plan {
			o.at = old.object.strong()
		}
		delete(d.resources, id)
	}
	if pl := d.placementOf(p, o); pl != nil {
		o.at, o.old = pl.memory(p, o), pl.old
	}
	if o.at.isNil() {
		o.at = allocateFor(p, o)
	}
	return o
}

// allocateFor returns new memory for o. p is the plan of a reference to it.
func allocateFor(p *plan, o *object) address {
	switch o.len {
	case pointerNode, convertedNode:
		return allocate(p.elem)
	case mapNode:
		return addressOf(reflect.MakeMap(p.typ))
	}
	return allocateArray(p.elem, o.len)
}

// enter updates d.place as the decoder follows a reference of type via into the node at a. It
// returns the previous place, which is the node's home.
func (d *decoder) enter(via *plan, a address) (home place) {
	home, d.place = d.place, d.place.inside(via, a.number())
	d.hosts[hostIndex(home, via)] = true
	return home
}

func (d *decoder) leave(home place) { d.place = home }

// fill decodes the value at d.b[i] into the object o, and records d.place as the object's home.
func (d *decoder) fill(p *plan, o *object, i int) int {
	o.home = d.enter(p, o.at)
	defer d.leave(o.home)
	if d.lists {
		d.filled = append(d.filled, o)
	}
	if d.converts {
		defer func(pending *pendingCopy, r need) { d.copy, d.reversing = pending, r }(d.copy, d.reversing)
		d.copy = nil
		if r := d.reversing.reversal; r != nil && o.len == pointerNode && p != r.plan.elem {
			d.reversing.indirect = true
		}
	}
	switch o.len {
	case convertedNode:
		return d.plain(d.reversalOf(o), i)
	case pointerNode:
		if p.elem.op == opPointer { // A pointer type that contains only itself would never end.
			d.path = append(d.path, pathStep{})
			if len(d.path) > 4*maxDepth {
				d.mismatch(p, i)
			}
			defer func() { d.path = d.path[:len(d.path)-1] }()
		}
		return d.value(p.elem, o.at, i)
	case mapNode:
		if !o.old.isNil() {
			return d.updateMap(p, mapAt(p, o.at), mapAt(p, o.old), i)
		}
		return d.fillMap(p, mapAt(p, o.at), i)
	}
	return d.elements(p, o.at, o.len, i)
}

// bind makes the pointer, slice or map at a refer to o. o is nil if the object comes later in the
// document and has not been allocated yet. The decoder then sets the reference in a second pass
// over the document.
func (d *decoder) bind(p *plan, a address, o *object) {
	switch {
	case o == nil, d.inUse(p) && d.adoptLock(p, a, o):
	case p.conv != nil && o.plan == p && o.len == convertedNode:
		d.expect(d.reversalOf(o), a)
	case p.conv != nil:
		d.failf("is a %v, but refers to a value of a different type (%v)", p.typ, o.plan.typ)
	case p.op == opPointer && o.len == pointerNode && o.plan == p.elem, p.op == opMap && o.len == mapNode && o.plan == p.identity:
		if old := at[address](a); *old != o.at && (old.isNil() || p.op == opMap || p.elem.size > 0) {
			*old = o.at
		}
	case p.op == opSlice && o.len >= 0 && o.plan == p.elem:
		if old := at[sliceHeader](a); old.len != o.len || (old.data != o.at && (old.data.isNil() || (o.len > 0 && p.elem.size > 0))) {
			*old = sliceHeader{o.at, o.len, o.len}
		}
	default:
		d.failf("is a %v, but refers to a value of a different type (%v)", p.typ, o.plan.typ)
	}
}

// resolve returns the object with the given ID. It returns nil if the object comes later in the
// document and has not been allocated yet; the decoder then makes a second pass. An entry in the
// table of objects has no type of its own, so it is allocated at the first reference to it. p is
// the plan of that reference.
func (d *decoder) resolve(p *plan, id uint32) *object {
	o := d.objects[id]
	i, inTable := d.stored[id]
	switch {
	case o == nil && inTable && p != nil:
		o = d.create(p, id, i)
		d.objects[id] = o
	case o == nil && d.pass == 1:
		d.again = true
		return nil
	case o == nil:
		d.failf("refers to object %d, which the stored game does not contain", id)
	}
	if inTable && p != nil && o.pass != d.pass && o.nodeKey == d.keyFor(p, i) {
		o.pass, o.detached, d.pending = d.pass, true, append(d.pending, pendingObject{id, p, d.place, d.reversing})
	}
	return o
}

// resolveInner resolves the reference at d.b[i], which points to a field or to elements inside
// another object. d.b[steps] is the list of field names and indexes that lead there. Like resolve,
// it returns nil if the outer object has not been allocated yet.
func (d *decoder) resolveInner(p *plan, i, steps int) *object {
	ref, hasRef := codec.Lookup(d.b, i, refKey)
	count, steps, isList := codec.ReadArray(d.b, steps)
	if !hasRef || !isList || count == 0 || p.op == opMap {
		d.mismatch(p, i)
	}
	id := d.id(ref)
	if _, inTable := d.stored[id]; inTable && count == 1 && codec.ClassOf(d.b[steps]) == codec.Integer {
		d.unions = append(d.unions, pendingObject{id, p, d.place, d.reversing})
	}
	outer := d.resolve(nil, id)
	if outer == nil {
		return nil
	}
	part, a, following := outer.plan, outer.at, 0 // following counts the array elements from the selected one to the end
	if outer.len >= 0 {
		part = &plan{op: opArray, elem: outer.plan, len: outer.len}
	}
	for range count {
		name, _, isName := codec.ReadString(d.b, steps)
		index, _, isIndex := codec.ReadUint(d.b, steps)
		if f, ok := part.byName[string(name)]; isName && ok && part.op == opStruct {
			part, a, following = part.fields[f].plan.stored(), a.add(part.fields[f].offset), 0
		} else if lock := part.lockNamed(string(name), p.elem); isName && lock != nil {
			part, a, following = lock.plan, a.add(lock.offset), 0
		} else if isIndex && part.op == opArray && index < uint64(part.len) {
			part, a, following = part.elem, a.element(part.elem, int(index)), part.len-int(index)
		} else {
			d.failf("refers to a field or element that object %d does not have", id)
		}
		steps = codec.Skip(d.b, steps, 1)
	}
	o := &object{nodeKey: nodeKey{plan: part, len: pointerNode}, at: a}
	if at, isSlice := codec.Lookup(d.b, i, lenKey); isSlice {
		n, _, ok := codec.ReadUint(d.b, at)
		if !ok || n > uint64(following) {
			d.failf("refers to more elements than object %d has", id)
		}
		o.len = int(n)
	}
	return o
}

// fillPending decodes the entries in the table of objects for which a reference has been found. It
// uses a queue instead of recursion, so a chain of objects may have any length.
func (d *decoder) fillPending() {
	for len(d.pending) > 0 || len(d.unions) > 0 {
		if len(d.pending) == 0 { // An object that is referred to only in part is a union. Decode it as a slice.
			u := d.unions[0]
			d.unions, d.place = d.unions[1:], u.place
			if o := d.objects[u.id]; o == nil || o.pass != d.pass {
				d.resolve(&plan{op: opSlice, typ: u.via.elem.sliceType, elem: u.via.elem}, u.id)
			}
			continue
		}
		next := d.pending[0]
		d.pending = d.pending[1:]
		d.place = next.place
		d.reversing = next.reversing
		d.path = append(d.path[:0], pathStep{field: &field{goName: objectsKey}}, pathStep{index: int(next.id)})
		d.fill(next.via, d.objects[next.id], d.stored[next.id])
	}
	d.path, d.reversing = d.path[:0], need{}
}
