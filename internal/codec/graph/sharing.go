package graph

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
)

// This file finds the values that several graphs contain, and tells when such a value changes. A
// value is the target of a pointer, a map, or the elements of a slice. Two slices are the same
// value if they have the same start and length.

// A Holder stands for one graph, and holds the values that the graph had at its latest encoding. It
// does not keep the graph alive. The zero value is ready to use, and it is safe for concurrent use.
type Holder struct {
	Owner any // for the caller

	mu      sync.Mutex
	values  []*heldValue // one for each reference, in the order of the encoding
	changes []Change     // what that encoding has found
}

// held has the values of all Holders.
var held = struct {
	sync.Mutex
	values map[heldKey]*heldValue
	types  map[[2]reflect.Type]valueType // by the types of the root and of the reference
	ids    map[reflect.Type]int32
}{values: map[heldKey]*heldValue{}, types: map[[2]reflect.Type]valueType{}, ids: map[reflect.Type]int32{}}

type heldKey struct {
	start    uintptr
	len, typ int32
}

type valueType struct {
	id    int32
	leads bool // see mayLeadTo
}

// A heldValue is a value that at least one Holder has. The lock of held guards its changes.
type heldValue struct {
	heldKey

	// The address must not be mistaken for that of a later value. So the value is kept alive, unless
	// that could keep its graph alive too. Weak pointers are slow, and fatal for memory that Go does
	// not manage.
	strong address
	weak   weakAddress

	first *Holder               // the only holder, unless share is set
	count int32                 // its references
	share atomic.Pointer[share] // nil unless there are several holders
}

// A share describes a value for as long as it has several holders.
type share struct {
	holders map[*Holder]int32 // the references of each; guarded by the lock of held
	since   atomic.Pointer[checksum]
}

// A reference is a pointer, slice or map that the encoder has met.
type reference struct {
	nodeKey
	slot address
	via  *plan
}

// target returns the address of the value, and the type of the pointer, slice or map.
func (r *reference) target() (address, reflect.Type) {
	if r.isConverted() {
		return referentOf(r.slot.value(r.via.typ))
	}
	return *at[address](r.slot), r.via.typ
}

func (v *heldValue) is(r *reference) bool {
	return v.start == r.start && v.len == int32(r.len) && v.alive()
}

func (v *heldValue) alive() bool { return !v.strong.isNil() || !v.weak.strong().isNil() }

// A Change is a value that has changed while several graphs held it.
type Change struct {
	share *share
	now   *checksum
	start uintptr
}

// Holders returns the holders of the value.
func (c Change) Holders() (all []*Holder) {
	held.Lock()
	defer held.Unlock()
	for h := range c.share.holders {
		all = append(all, h)
	}
	return all
}

// Accept keeps later encodings from reporting the change again.
func (c Change) Accept() { c.share.since.Store(c.now) }

// Changes returns the shared values that the latest encoding has found changed.
func (h *Holder) Changes() []Change {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.changes
}

// Release gives up all values, until the next encoding.
func (h *Holder) Release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.exchange(nil, nil)
	h.values, h.changes = nil, nil
}

// Hold gives h the values of the graph at root, as an encoding does, and accepts their changes.
func (c *Codec) Hold(root any, h *Holder) {
	_, _ = c.Encode(nil, root, nil, &Identities{Anonymous: true, Holder: h}) // The next save reports the error.
	for _, change := range h.Changes() {
		change.Accept()
	}
}

// hold updates the Holder of the graph that e has encoded, if there is one.
func (e *encoder) hold() {
	h := e.ids.Holder
	if h == nil {
		return
	}
	refs := slices.DeleteFunc(e.references, func(r reference) bool {
		if r.len == convertedSlot || r.via.op == opSyncMap { // It is a part of its container.
			return true
		}
		if !e.notable.mayHave(r.start) {
			return false
		}
		n, _ := e.nodes.find(r.nodeKey)
		return n != nil && n.within != nil
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.exchange(e.Codec, refs)
	h.changes = nil
	var summer summer
	defer summer.release()
	var compared map[*share]bool
	for i, v := range h.values {
		s := v.share.Load()
		if s == nil || compared[s] {
			continue
		}
		if compared == nil {
			compared = map[*share]bool{}
		}
		compared[s] = true
		if then := s.since.Load(); then == nil {
			s.since.CompareAndSwap(nil, new(summer.sum(e.Codec, refs[i].via, refs[i].slot)))
		} else if now, changed := summer.compare(then, refs[i].slot); changed {
			h.changes = append(h.changes, Change{s, new(now), v.start})
		}
	}
}

// exchange replaces the values of h with those of refs, which c has found. h.mu is held.
func (h *Holder) exchange(c *Codec, refs []reference) {
	old := h.values
	same, sameAtEnd := 0, 0
	for same < min(len(old), len(refs)) && old[same].is(&refs[same]) {
		same++
	}
	for same+sameAtEnd < min(len(old), len(refs)) && old[len(old)-1-sameAtEnd].is(&refs[len(refs)-1-sameAtEnd]) {
		sameAtEnd++
	}
	gone, added := old[same:len(old)-sameAtEnd], refs[same:len(refs)-sameAtEnd]
	if len(gone)+len(added) == 0 {
		return
	}
	values := make([]*heldValue, len(added))
	held.Lock()
	for i := range added {
		if len(gone) == len(added) && gone[i].is(&added[i]) {
			values[i], gone[i] = gone[i], nil
		} else {
			values[i] = h.take(c, &added[i])
		}
	}
	for _, v := range gone {
		if v != nil {
			h.drop(v)
		}
	}
	held.Unlock()
	h.values = slices.Replace(old, same, len(old)-sameAtEnd, values...)
}

// take adds a reference of h to a value. The lock of held is held.
func (h *Holder) take(c *Codec, r *reference) *heldValue {
	target, typ := r.target()
	key := heldKey{r.start, int32(r.len), typeOfValue(c, r.via.typ).id}
	v := held.values[key]
	if v == nil || !v.alive() {
		v = &heldValue{heldKey: key, first: h, strong: target}
		if typeOfValue(c, typ).leads {
			v.strong, v.weak = address{}, target.weak()
		}
		held.values[key] = v
	}
	switch s := v.share.Load(); {
	case s != nil:
		s.holders[h]++
	case v.first == h:
		v.count++
	default:
		v.share.Store(&share{holders: map[*Holder]int32{v.first: v.count, h: 1}})
		v.first = nil
	}
	return v
}

// drop removes a reference of h to a value. The lock of held is held.
func (h *Holder) drop(v *heldValue) {
	s := v.share.Load()
	if s == nil {
		if v.count--; v.count == 0 && held.values[v.heldKey] == v {
			delete(held.values, v.heldKey)
		}
		return
	}
	if s.holders[h]--; s.holders[h] == 0 {
		delete(s.holders, h)
	}
	if len(s.holders) == 1 {
		for last, count := range s.holders {
			v.first, v.count = last, count
		}
		v.share.Store(nil)
	}
}

// typeOfValue describes the values to which references of type t lead. The lock of held is held.
func typeOfValue(c *Codec, t reflect.Type) valueType {
	key := [2]reflect.Type{c.root.typ, t}
	info, known := held.types[key]
	if !known {
		if held.ids[t] == 0 {
			held.ids[t] = int32(len(held.ids) + 1)
		}
		info = valueType{held.ids[t], mayLeadTo(t, c.root.typ, map[reflect.Type]bool{})}
		held.types[key] = info
	}
	return info
}

// mayLeadTo reports whether a value of type t may keep a value of type root alive.
func mayLeadTo(t, root reflect.Type, seen map[reflect.Type]bool) bool {
	if t == root || seen[t] {
		return t == root
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface, reflect.Func, reflect.Chan:
		return true
	case reflect.Map:
		return mayLeadTo(t.Key(), root, seen) || mayLeadTo(t.Elem(), root, seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return mayLeadTo(t.Elem(), root, seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if mayLeadTo(f.Type, root, seen) {
				return true
			}
		}
	}
	return false
}

// SharedField returns the field through which the graph at root leaves its own memory on the way to
// a changed value, as Options.Skip lists it. h is the graph's Holder.
func (c *Codec) SharedField(root any, h *Holder, change Change) string {
	shared := map[uintptr]bool{}
	h.mu.Lock()
	for _, v := range h.values {
		shared[v.start] = shared[v.start] || v.share.Load() != nil
	}
	h.mu.Unlock()
	places := map[uintptr]place{}
	_, _, _ = c.encode(nil, root, nil, &Identities{Anonymous: true}, func(n *node) {
		if n.visited && n.place.field != nil {
			places[n.start] = n.place
		}
	})
	p := places[change.start]
	for range places {
		if !shared[p.container] {
			break
		}
		p = places[p.container]
	}
	for _, owner := range c.plans {
		for i := range owner.fields {
			if f := &owner.fields[i]; f == p.field {
				return owner.name + "." + f.goName
			}
		}
	}
	return c.root.name
}
