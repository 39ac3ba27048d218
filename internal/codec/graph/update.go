package graph

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file holds the parts of the decoder that only Restore uses. Memory that already has the
// right value is not written, because other games may read it without this game's lock.

// An update is the decoder's knowledge of the graph that it overwrites.
type update struct {
	resources   map[uint32]identity // those that have not been reused yet
	placements  map[spot]*placement
	same        map[int]bool            // see matcher
	steady      map[int]bool            // likewise
	inPlace     map[uintptr]bool        // the starts of the objects that are updated in place, if steady has any
	vouched     map[seatAt]bool         // the seats that are the same as before
	unconverted map[address]bool        // the converted values that have been kept
	syncMaps    map[address]map[any]any // see formerEntries
}

// A placement links an object of the document with its counterpart in the graph.
type placement struct {
	old     address
	keep    bool    // old is updated in place
	sources []int   // see match
	at      address // the object's memory, once it has been chosen
}

// placementOf returns the placement of o, or nil. p is the plan of a reference to it. The slices
// and maps of a stand-in may be the private memory of the converted value, so they have none.
func (d *decoder) placementOf(p *plan, o *object) *placement {
	if d.update == nil || p.locks || (d.place.standIn && o.len != pointerNode) {
		return nil
	}
	return d.placements[spotOf(o.nodeKey, o.offset)]
}

// memory returns the memory for o, which is the same in each pass.
func (pl *placement) memory(p *plan, o *object) address {
	switch {
	case !pl.at.isNil():
		return pl.at
	case pl.keep && (o.len != mapNode || !hasUnequalKey(mapAt(p, pl.old))):
		pl.at = pl.old
	default:
		pl.at = allocateFor(p, o)
	}
	if o.len < 0 || (!o.plan.resource && o.plan.op != opInterface) {
		return pl.at
	}
	zero := allocate(o.plan)
	for k, source := range pl.sources {
		if pl.keep && source != k {
			carry(o.plan, zero, pl.at.element(o.plan, k))
		} else if !pl.keep && source != nowhere {
			carry(o.plan, pl.old.element(o.plan, source), pl.at.element(o.plan, k))
		}
	}
	return pl.at
}

// carry copies what may be or hold a connection from one value to another.
func carry(p *plan, from, to address) {
	switch {
	case p.op == opInterface, p.op == opOptional && !p.locks:
		write(p.typ, to, from)
	case p.op == opArray && p.resource:
		for k := range p.len {
			carry(p.elem, from.element(p.elem, k), to.element(p.elem, k))
		}
	case p.op == opStruct && !p.locks:
		for _, f := range p.skipped {
			if !isSynchronizing(lastPartOf(f.typ)) && !containsLock(f.typ) {
				write(f.typ, to.add(f.offset), from.add(f.offset))
			}
		}
		for _, f := range p.fields {
			carry(f.plan, from.add(f.offset), to.add(f.offset))
		}
	}
}

// containsLock reports whether copying a value of type t would copy a lock.
func containsLock(t reflect.Type) bool {
	for t.Kind() == reflect.Array {
		t = t.Elem()
	}
	return isLock(t) || (t.Kind() == reflect.Struct &&
		slices.ContainsFunc(slices.Collect(t.Fields()), func(f reflect.StructField) bool { return containsLock(f.Type) }))
}

// write copies the value of type t at from, unless the memory at to is identical.
func write(t reflect.Type, to, from address) {
	if size := int(t.Size()); !bytes.Equal(to.bytes(size), from.bytes(size)) {
		to.value(t).Set(from.value(t))
	}
}

// mapAt returns the map of the type p that has the address a.
func mapAt(p *plan, a address) reflect.Value {
	m := allocate(p)
	*at[address](m) = a
	return m.value(p.typ)
}

// hasUnequalKey reports whether m has a key such as NaN, whose entry cannot be updated or deleted.
func hasUnequalKey(m reflect.Value) bool {
	for k := range m.Seq() {
		if !m.MapIndex(k).IsValid() {
			return true
		}
	}
	return false
}

// updateMap sets m to the entries at d.b[i]. old is the counterpart of m, and may be m itself.
func (d *decoder) updateMap(p *plan, m, old reflect.Value, i int) int {
	count, _, isMap := codec.ReadMap(d.b, i)
	if !isMap {
		count, _, _ = codec.ReadArray(d.b, i)
	}
	stored := reflect.MakeMap(p.typ)
	prune := func() {
		for k := range m.Seq() {
			if !stored.MapIndex(k).IsValid() && k.Equal(k) {
				m.SetMapIndex(k, reflect.Value{})
			}
		}
	}
	if count == 0 {
		prune()
	}
	was := allocate(p.elem)
	return d.entries(p, i, old, func(k, v reflect.Value) {
		if d.again && d.pass < maxPasses { // The entry may be incomplete.
			return
		}
		x, size := m.MapIndex(k), int(v.Type().Size())
		if x.IsValid() {
			was.value(v.Type()).Set(x)
		}
		if !x.IsValid() || !bytes.Equal(was.bytes(size), addressOf(v.Addr()).bytes(size)) {
			m.SetMapIndex(k, v)
		}
		stored.SetMapIndex(k, v)
		count--
		if count == 0 {
			prune()
		}
	})
}

// formerEntries returns the entries that the sync.Map at a had before the first pass. The result is
// invalid except in Restore.
func (d *decoder) formerEntries(a address) reflect.Value {
	if d.update == nil {
		return reflect.Value{}
	}
	if d.syncMaps[a] == nil {
		d.syncMaps[a] = maps.Collect(at[sync.Map](a).Range)
	}
	return reflect.ValueOf(d.syncMaps[a])
}

// isSteady reports whether the value at d.b[i] is an atomic one or a sync.Map that was right when
// Restore began. Another goroutine may be using it without the game's lock, and must lose nothing.
func (d *decoder) isSteady(i int) bool {
	return d.update != nil && d.steady[i] && d.inPlace[d.place.container] && d.copy == nil && !d.place.standIn
}

// hasCompleteReferences reports whether the interface v holds references, and this pass has set them.
func (d *decoder) hasCompleteReferences(v reflect.Value) bool {
	if v.IsNil() || (d.again && d.pass < maxPasses) {
		return false
	}
	ct := d.concrete[v.Elem().Type()]
	return ct != nil && ct.plan.refs
}

// holds reports whether the time or leaf at a already has the given encoding.
func holds(p *plan, a address, encoded []byte) bool {
	var b []byte
	var err error
	switch {
	case p.op == opTime:
		b, err = appendTime(nil, *at[time.Time](a))
	case p.op == opLeaf && !a.value(p.typ).IsZero():
		b, err = p.leaf.Append(nil, a.pointer(p.typ))
	}
	return err == nil && bytes.Equal(b, encoded)
}

// existing returns the address of a value of the graph that converts to the plain value of r, so
// that it need not be replaced. It returns the nil address if there is none.
func (d *decoder) existing(r *reversal) address {
	if d.update == nil || d.placements == nil || r.shares {
		return address{}
	}
	p := r.plan
	for _, s := range r.slots {
		v, plain := s.at.value(p.typ), allocate(p.elem)
		referent, _ := referentOf(v)
		if v.IsZero() || d.unconverted[referent] || (p.external && d.externalName(p.typ, referent) != "") {
			continue
		}
		if p.conv.To(v.Addr().Interface(), plain.pointer(p.conv.Plain).Interface()) == nil && d.equal(p.elem, plain, r.plain) {
			d.unconverted[referent] = !referent.isNil()
			return s.at
		}
	}
	return address{}
}

// equal reports whether two values have the same contents and the same pointers. The one at b must
// have no cycle of slices and maps.
func (c *Codec) equal(p *plan, a, b address) bool {
	x, y := a.value(p.typ), b.value(p.typ)
	copies := func(p *plan, x, y reflect.Value) bool {
		a, b := allocate(p), allocate(p)
		a.value(x.Type()).Set(x)
		b.value(y.Type()).Set(y)
		return c.equal(p, a, b)
	}
	elements := func(a, b address, n int) bool {
		for k := range n {
			if !c.equal(p.elem, a.element(p.elem, k), b.element(p.elem, k)) {
				return false
			}
		}
		return true
	}
	switch p.op {
	case opStruct:
		return !slices.ContainsFunc(p.fields, func(f field) bool { return !c.equal(f.plan, a.add(f.offset), b.add(f.offset)) })
	case opArray:
		return elements(a, b, p.len)
	case opSlice:
		return x.IsNil() == y.IsNil() && x.Len() == y.Len() && elements(addressOf(x), addressOf(y), y.Len())
	case opMap:
		for k, v := range y.Seq2() {
			if other := x.MapIndex(k); !other.IsValid() || !copies(p.elem, other, v) {
				return false
			}
		}
		return x.IsNil() == y.IsNil() && x.Len() == y.Len()
	case opInterface:
		if x.IsNil() || y.IsNil() || x.Elem().Type() != y.Elem().Type() {
			return x.IsNil() && y.IsNil()
		}
		if ct := c.concrete[x.Elem().Type()]; ct != nil {
			return copies(ct.plan, x.Elem(), y.Elem())
		}
	case opString, opTime, opLeaf:
		return reflect.DeepEqual(x.Interface(), y.Interface())
	}
	return bytes.Equal(a.bytes(int(p.size)), b.bytes(int(p.size)))
}
