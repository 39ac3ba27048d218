package graph

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file decodes pointers, slices and maps, which may refer to objects elsewhere in the
// document.

// An object is the memory of a node that has an ID.
type object struct {
	nodeKey
	at       address
	home     place
	detached bool
	pass     int // in which it was last filled or queued
}

// A pendingObject is an object of the table, and the type and place of a reference to it.
type pendingObject struct {
	id    uint32
	via   *plan
	place place
}

// indexObjects finds the values in the table of objects.
func (d *decoder) indexObjects() {
	d.stored = map[uint32]int{}
	n, i, ok := codec.ReadMap(d.b, 0)
	if !ok {
		d.mismatch(d.root, 0)
	}
	for range min(n, 2) { // It can only follow MetaKey.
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

// drop skips a value that the types no longer have. Other fields may still refer to the objects in
// it, so these are treated as if they were in the table.
func (d *decoder) drop(i int) (next int) {
	n, next, isMap := codec.ReadMap(d.b, i)
	if isMap {
		if id, body, ok := d.identified(i); ok {
			d.stored[id] = body
		}
		n *= 2
	} else if n, next, _ = codec.ReadArray(d.b, i); codec.ClassOf(d.b[i]) != codec.Array {
		return codec.Skip(d.b, i, 1)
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

// firstKey returns the first key of the map at b[i] and the index of its value, and the size of the
// map.
func (d *decoder) firstKey(i int) (key []byte, value, size int) {
	size, i, ok := codec.ReadMap(d.b, i)
	if !ok || size == 0 {
		return nil, 0, 0
	}
	key, value, _ = codec.ReadString(d.b, i)
	return key, value, size
}

// identified returns the ID that the value at b[i] has, and the index of the value without its
// wrapper.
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

// externalRef sets the value at a if b[i] names an external value.
func (d *decoder) externalRef(p *plan, a address, i int) bool {
	key, value, _ := d.firstKey(i)
	if string(key) != externalKey {
		return false
	}
	name, _, _ := codec.ReadString(d.b, value)
	switch v, ok := d.external[string(name)]; {
	case ok && v.Type().AssignableTo(p.typ):
		a.value(p.typ).Set(v)
	case d.dropped[string(name)]:
		reset(p, a)
	default:
		d.failf("refers to the external value %.60q, and Kind.External has no %v under that name", name, p.typ)
	}
	return true
}

// reference decodes the pointer, slice or map at a.
func (d *decoder) reference(p *plan, a address, i int) int {
	key, value, size := d.firstKey(i)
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
		return d.fill(p, o, body)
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

// keyFor returns the type and length of the object that a p refers to if its value is at b[i].
func (d *decoder) keyFor(p *plan, i int) nodeKey {
	switch p.op {
	case opPointer:
		return nodeKey{plan: p.elem, len: pointerNode}
	case opMap:
		return nodeKey{plan: p.identity, len: mapNode}
	}
	return nodeKey{plan: p.elem, len: d.length(p, i)}
}

// create allocates the object whose value is at b[i].
func (d *decoder) create(p *plan, id uint32, i int) *object {
	o := &object{nodeKey: d.keyFor(p, i)}
	switch o.len {
	case pointerNode:
		if old, ok := d.reuse[id]; ok && old.plan == o.plan {
			o.at = old.object.strong()
		}
		if delete(d.reuse, id); o.at.isNil() {
			o.at = allocate(p.elem)
		}
	case mapNode:
		o.at = addressOf(reflect.MakeMap(p.typ))
	default:
		if uint64(o.len)*uint64(p.elem.size) > 4*defaultMaxBytes {
			d.failf("%w: its %d elements need too much memory", ErrTooLarge, o.len)
		}
		o.at = allocateArray(p.elem, o.len)
	}
	return o
}

// enter moves d.place from a home into its node, which starts at a. It returns the home.
func (d *decoder) enter(via *plan, a address) (home place) {
	home, d.place = d.place, place{container: a.number(), field: d.place.field}
	d.hosts[hostIndex(home, via)] = true
	return home
}

func (d *decoder) leave(home place) { d.place = home }

// fill decodes the value of an object whose home is d.place.
func (d *decoder) fill(p *plan, o *object, i int) int {
	o.home = d.enter(p, o.at)
	defer d.leave(o.home)
	switch o.len {
	case pointerNode:
		if p.elem.op == opPointer { // A pointer type that contains only itself would never end.
			if d.path = append(d.path, pathStep{}); len(d.path) > 4*maxDepth {
				d.mismatch(p, i)
			}
			defer func() { d.path = d.path[:len(d.path)-1] }()
		}
		return d.value(p.elem, o.at, i)
	case mapNode:
		m := allocate(p)
		*at[address](m) = o.at
		return d.fillMap(p, m.value(p.typ), i)
	}
	return d.elements(p, o.at, o.len, i)
}

// bind makes the reference at a refer to o, which is nil if it is not known yet.
func (d *decoder) bind(p *plan, a address, o *object) {
	switch {
	case o == nil:
		reset(p, a)
	case p.op == opPointer && o.len == pointerNode && o.plan == p.elem, p.op == opMap && o.len == mapNode && o.plan == p.identity:
		*at[address](a) = o.at
	case p.op == opSlice && o.len >= 0 && o.plan == p.elem:
		*at[sliceHeader](a) = sliceHeader{o.at, o.len, o.len}
	default:
		d.failf("is a %v, but refers to a value of a different type (%v)", p.typ, o.plan.typ)
	}
}

// resolve returns the object with an ID, or nil if the first pass has not come to it. An object of
// the table takes its type from the first reference, p.
func (d *decoder) resolve(p *plan, id uint32) *object {
	o := d.objects[id]
	i, inTable := d.stored[id]
	switch {
	case o == nil && inTable && p != nil:
		o = d.create(p, id, i)
		d.objects[id] = o
	case o == nil && d.pass == 1:
		d.forward = true
		return nil
	case o == nil:
		d.failf("refers to object %d, which the stored game does not contain", id)
	}
	if inTable && p != nil && o.pass != d.pass && o.nodeKey == d.keyFor(p, i) {
		o.pass, o.detached, d.pending = d.pass, true, append(d.pending, pendingObject{id, p, d.place})
	}
	return o
}

// resolveInner returns the part of an object that the reference at b[i] selects by the steps at
// b[steps].
func (d *decoder) resolveInner(p *plan, i, steps int) *object {
	ref, hasRef := codec.Lookup(d.b, i, refKey)
	count, steps, isList := codec.ReadArray(d.b, steps)
	if !hasRef || !isList || count == 0 || p.op == opMap {
		d.mismatch(p, i)
	}
	id := d.id(ref)
	if _, inTable := d.stored[id]; inTable && count == 1 && codec.ClassOf(d.b[steps]) == codec.Integer {
		d.unions = append(d.unions, pendingObject{id, p, d.place})
	}
	outer := d.resolve(nil, id)
	if outer == nil {
		return nil
	}
	part, a, following := outer.plan, outer.at, 0 // elements from the selected one on
	if outer.len >= 0 {
		part = &plan{op: opArray, elem: outer.plan, len: outer.len}
	}
	for range count {
		name, _, isName := codec.ReadString(d.b, steps)
		index, _, isIndex := codec.ReadUint(d.b, steps)
		if f, ok := part.byName[string(name)]; isName && ok && part.op == opStruct {
			part, a, following = part.fields[f].plan, a.add(part.fields[f].offset), 0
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

// fillPending fills the objects of the table that have been referred to. It does not recurse, so a
// chain of objects may have any length.
func (d *decoder) fillPending() {
	for len(d.pending) > 0 || len(d.unions) > 0 {
		if len(d.pending) == 0 { // An object that only slices of it refer to is an array of their elements.
			u := d.unions[0]
			d.unions, d.place = d.unions[1:], u.place
			if o := d.objects[u.id]; o == nil || o.pass != d.pass {
				d.resolve(&plan{op: opSlice, typ: u.via.elem.sliceType, elem: u.via.elem}, u.id)
			}
			continue
		}
		next := d.pending[0]
		d.pending, d.place = d.pending[1:], next.place
		d.path = append(d.path[:0], pathStep{field: &field{goName: objectsKey}}, pathStep{index: int(next.id)})
		d.fill(next.via, d.objects[next.id], d.stored[next.id])
	}
	d.path = d.path[:0]
}
