package graph

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// A decoder holds the state of one call of Decode or Restore. Its methods take the index of a value
// in the document and return the index after it.
type decoder struct {
	*Codec
	*update // nil except in Restore
	b       []byte
	objects map[uint32]*object
	stored  map[uint32]int  // the index of each value in the table of objects
	pending []pendingObject // objects of the table that are allocated but not filled yet
	unions  []pendingObject // references into objects of the table that may be unions
	pass    int             // 1, 2 or 3
	again   bool            // another pass is needed, mostly because a reference came before its target
	hosts   []bool          // see Identities
	position

	lists  bool      // filled is wanted
	filled []*object // in this pass

	lacks map[*field]bool // the fields that a stored struct lacks; nil unless they are wanted
	texts map[string]bool // see text.go; likewise

	reversals []*reversal           // of this pass, in the order in which they were completed
	shared    map[*object]*reversal // those of converted types that can be nil
	lockers   []reflect.Value       // the fields of this pass that are a sync.Locker or a *sync.Cond
	bound     map[address]bool      // the references to locks that Restore has set
	finish    []func()              // what the pass has left to do once all values are complete
	mixed     map[mixedField]bool   // the fields that keepOthers has seen
	returns   []func()              // each puts back the other values of one of them

	quotes bool // messages may quote keys and values, because they are for a report and not for the log
}

// A position describes the value that is being decoded.
type position struct {
	path      []pathStep
	place     place
	copy      *pendingCopy // the temporary memory that the value lies in, if any
	reversing need         // the plain value that it is a part of, if any
}

// A pathStep is one element of the path to the value that is being decoded, for error messages. It
// selects a struct field, an element or a map entry. For an element, index is the element's index.
// For a map entry, key is true, and index is the byte offset of the entry's key in the document.
type pathStep struct {
	field *field
	index int
	key   bool
}

// Decode fills *root, which must be the zero value, from a document that codec.Scan has accepted.
// It records the IDs of the new graph in ids. The error is an *Error.
func (c *Codec) Decode(b []byte, root any, ids *Identities) error {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	return (&decoder{Codec: c, b: b}).decode(root, ids)
}

// DecodeForPlay is like Decode, for a graph that is going to be played. It then calls attach, which
// may set skipped fields.
func (c *Codec) DecodeForPlay(b []byte, root any, ids *Identities, attach func()) error {
	ids.mu.Lock()
	d := &decoder{Codec: c, b: b, lists: true}
	err := d.decode(root, ids)
	ids.layout = d.layout()
	ids.mu.Unlock()
	if err != nil {
		return err
	}
	if len(d.lockers) > 0 {
		show := d.hideLockers()
		attach()
		show()
	} else {
		attach()
	}
	c.lookAtSeats(root, ids)
	return nil
}

// lookAtSeats records which connections the seats have now.
func (c *Codec) lookAtSeats(root any, ids *Identities) {
	if c.seats {
		_, _ = c.Encode(nil, root, nil, ids) // After an error, Restore keeps fewer connections.
	}
}

// maxPasses is the greatest number of passes over a document.
const maxPasses = 3

func (d *decoder) decode(root any, ids *Identities) (err error) {
	c, a := d.Codec, addressOf(reflect.ValueOf(root))
	ids.seed(d.b)
	d.hosts, d.shared = make([]bool, 2*c.fieldCount), map[*object]*reversal{}
	d.bound, d.mixed = map[address]bool{}, map[mixedField]bool{}
	d.objects = map[uint32]*object{0: {nodeKey: nodeKey{plan: c.root, len: pointerNode}, at: a}}
	defer func() {
		if x := recover(); x != nil {
			err = asError(x, d.where)
		}
	}()
	d.indexObjects()
	// If references come before their targets, the first pass allocates the targets, and the second
	// fills the same memory again.
	for d.again = true; d.again && d.pass < maxPasses; {
		d.pass++
		d.again = false
		d.reversals = nil
		d.lockers = nil
		d.finish = nil
		clear(d.shared)
		d.filled = nil
		d.objects[0].pass, d.place = d.pass, place{container: a.number()}
		d.fields(c.root, a, 0)
		d.fillPending()
	}
	d.pass++ // All references are set now.
	d.reverseAll()
	for _, f := range append(d.finish, d.returns...) {
		f()
	}
	ids.codec, ids.hosts, ids.inner = c, d.hosts, nil
	for id, o := range d.objects {
		o.start = o.at.number()
		if id != 0 {
			ids.remember(identity{nodeKey: o.nodeKey, id: id, home: o.home, detached: o.detached}, o.at)
		}
	}
	return nil
}

func (d *decoder) where() string {
	steps := []string{d.root.name}
	for _, s := range d.path {
		if !s.key {
			steps = append(steps, step{s.field, s.index}.String())
		} else if text, _, ok := codec.ReadString(d.b, s.index); ok && d.quotes {
			steps = append(steps, fmt.Sprintf("[%.40q]", unescape(text)))
		} else if n, _, ok := codec.ReadInt(d.b, s.index); ok && d.quotes {
			steps = append(steps, fmt.Sprintf("[%d]", n))
		} else {
			steps = append(steps, codec.AnyKey)
		}
	}
	return joinPath(steps)
}

func (d *decoder) failf(format string, args ...any) {
	panic(&Error{d.where(), fmt.Errorf(format, args...)})
}

// mismatch aborts the decoding with an error, because the value at d.b[i] does not fit p's type.
func (d *decoder) mismatch(p *plan, i int) {
	d.failf("is stored as %s, which does not fit %v", d.describe(i), p.typ)
}

// describe names the value at d.b[i] for an error message.
func (d *decoder) describe(i int) string {
	what := [...]string{codec.String: "a string", codec.Binary: "bytes", codec.Array: "a list", codec.Map: "a map"}[codec.ClassOf(d.b[i])]
	if what != "" {
		return what
	}
	v, _ := codec.Document(d.b[i:codec.Skip(d.b, i, 1)])
	if d.quotes || v == nil {
		return fmt.Sprint(v)
	}
	return fmt.Sprintf("a value of type %T", v)
}

// part is like value, for a field, an element, or a key or value of a map. It adds s to the path
// for error messages while it decodes.
func (d *decoder) part(s pathStep, p *plan, a address, i int) int {
	d.path = append(d.path, s)
	i = d.value(p, a, i)
	d.path = d.path[:len(d.path)-1]
	return i
}

// value decodes the value at d.b[i] into the memory at a, whose plan is p. Skipped fields keep
// their values.
func (d *decoder) value(p *plan, a address, i int) (next int) {
	if d.b[i] == codec.Nil && p.op < opConverted {
		if !d.inUse(p) {
			d.reset(p, a)
		}
		return i + 1
	}
	if d.texts != nil {
		d.noteText(p, i)
	}
	ok := true
	switch p.op {
	case opConverted, opOptional:
		outer := d.place.enterStandIn()
		if p.op == opConverted {
			next = d.convertedValue(p, a, i)
		} else {
			next = d.optional(p, a, i)
		}
		d.place.standIn = outer
	case opOnce:
		next, ok = i+1, d.b[i]&^1 == 0xc2
		doneAt(a).Store(d.b[i] == 0xc3)
	case opBool:
		next, ok = i+1, d.b[i]&^1 == 0xc2
		if b := d.b[i] == 0xc3; *at[bool](a) != b {
			*at[bool](a) = b
		}
	case opInt:
		var n int64
		if n, next, ok = codec.ReadInt(d.b, i); loadInt(a, p.size) != n {
			storeBits(a, p.size, uint64(n))
			ok = ok && loadInt(a, p.size) == n
		}
	case opUint:
		var n uint64
		if n, next, ok = codec.ReadUint(d.b, i); loadUint(a, p.size) != n {
			storeBits(a, p.size, n)
			ok = ok && loadUint(a, p.size) == n
		}
	case opFloat:
		var f float64
		switch f, next, ok = codec.ReadFloat(d.b, i); {
		case math.Float64bits(loadFloat(a, p.size)) == math.Float64bits(f):
		case p.size == 8:
			*at[float64](a) = f
		default:
			*at[float32](a), ok = float32(f), ok && (float64(float32(f)) == f || math.IsNaN(f))
		}
	case opString:
		var s []byte
		if s, next, ok = codec.ReadString(d.b, i); *at[string](a) != string(s) {
			*at[string](a) = string(s)
		}
	case opStruct:
		return d.fields(p, a, i)
	case opArray:
		return d.elements(p, a, p.len, i)
	case opPointer, opSlice, opMap:
		return d.reference(p, a, i)
	case opSyncMap:
		return d.syncMap(p, a, i)
	case opInterface:
		return d.dynamic(p, a, i)
	default:
		return d.opaque(p, a, i)
	}
	if !ok {
		d.mismatch(p, i)
	}
	return next
}

// reset sets the value at a to zero, except for its skipped fields.
func (d *decoder) reset(p *plan, a address) {
	switch {
	case p.op == opOptional:
		d.resetOptional(p, a)
	case p.op == opOnce:
		doneAt(a).Store(false)
	case !p.resource:
		if slices.ContainsFunc(a.bytes(int(p.size)), func(b byte) bool { return b != 0 }) {
			a.value(p.typ).SetZero()
		}
	case p.op == opArray:
		for i := range p.len {
			d.reset(p.elem, a.element(p.elem, i))
		}
	default:
		for _, f := range p.fields {
			d.reset(f.plan, a.add(f.offset))
		}
		reviveAll(p, a)
	}
}

func reviveAll(p *plan, a address) {
	for i := range p.skipped {
		revive(p.skipped[i].typ, a.add(p.skipped[i].offset))
	}
}

func (d *decoder) opaque(p *plan, a address, i int) int {
	next := codec.Skip(d.b, i, 1)
	if d.isSteady(i) || (d.update != nil && holds(p, a, d.b[i:next])) {
		return next
	}
	var err error
	switch p.op {
	case opAtomic:
		err = readAtomic(d.b[i:next], p, a)
	case opLeaf:
		if d.update != nil { // Its methods might write to memory that it shares.
			d.reset(p, a)
		}
		err = p.leaf.ReadWithout(d.b[i:next], a.pointer(p.typ), d.dropInMessage)
	case opTime:
		if t, _, ok := codec.ReadTime(d.b, i); ok {
			*at[time.Time](a) = t
		} else if text, _, ok := codec.ReadString(d.b, i); ok {
			*at[time.Time](a), err = parseTime(string(text))
		} else {
			d.mismatch(p, i)
		}
	default:
		err = errors.New("it " + p.problem)
	}
	if err != nil {
		d.failf("cannot be loaded as a %v: %w", p.typ, err)
	}
	return next
}

func (d *decoder) fields(p *plan, a address, start int) int {
	n, i, ok := codec.ReadMap(d.b, start)
	if !ok {
		d.mismatch(p, start)
	}
	if p.personal != nil && d.update != nil && d.same[start] {
		d.vouched[seatAt{p, a}] = true
	}
	found, outer := 0, d.place
	for range n {
		name, value, ok := codec.ReadString(d.b, i)
		if !ok {
			d.mismatch(p, start)
		}
		index := found
		if index >= len(p.fields) || p.fields[index].name != string(name) {
			index, ok = p.byName[string(name)]
		}
		switch {
		case ok:
			f := &p.fields[index]
			d.place.field, d.place.local = f, true
			i, found = d.part(pathStep{field: f}, f.plan, a.add(f.offset), value), found+1
		case string(name) == idKey, start == 0 && (string(name) == MetaKey || string(name) == objectsKey):
			i = codec.Skip(d.b, value, 1)
		case d.dropped[p.name+"."+string(name)]:
			i = d.drop(value)
		default:
			d.failf("has the stored field %.60q, which would be lost because the struct no longer has that field: convert it in a migration, or list %.200q in Kind.Without", name, p.name+"."+string(name))
		}
	}
	for j := 0; j < len(p.fields) && found < len(p.fields); j++ {
		if _, ok := codec.Lookup(d.b, start, p.fields[j].name); !ok {
			d.reset(p.fields[j].plan, a.add(p.fields[j].offset))
			if d.lacks != nil {
				d.lacks[&p.fields[j]] = true
			}
		}
	}
	reviveAll(p, a)
	d.place = outer
	return i
}

// length returns the number of elements in the stored slice or array at d.b[i]. p is the plan of
// its type.
func (d *decoder) length(p *plan, i int) int {
	if raw, _, ok := codec.ReadBytes(d.b, i); ok && p.elem.op == opUint && p.elem.size == 1 {
		return len(raw)
	}
	n, _, ok := codec.ReadArray(d.b, i)
	if !ok {
		d.mismatch(p, i)
	}
	return n
}

// elements decodes the slice or array at d.b[i] into the memory at data, which has room for size
// elements. It zeroes any elements that are left over.
func (d *decoder) elements(p *plan, data address, size, i int) int {
	n := d.length(p, i)
	if n > size {
		d.failf("has %s, which %s not fit %v", plural.Count(n, "stored element"), plural.Pick(n, "does", "do"), p.typ)
	}
	for j := n; j < size; j++ {
		d.reset(p.elem, data.element(p.elem, j))
	}
	if raw, next, ok := codec.ReadBytes(d.b, i); ok {
		if d.texts != nil {
			d.texts[string(raw)] = true
		}
		if !bytes.Equal(data.bytes(n), raw) {
			copy(data.bytes(n), raw)
		}
		return next
	}
	_, i, _ = codec.ReadArray(d.b, i)
	for j := range n {
		i = d.part(pathStep{index: j}, p.elem, data.element(p.elem, j), i)
	}
	return i
}

// fillMap clears the map m, and fills it with the entries of the stored map at d.b[i].
func (d *decoder) fillMap(p *plan, m reflect.Value, i int) int {
	if d.keepsEntries(p) {
		return d.addLockEntries(p, m, i)
	}
	m.Clear()
	return d.entries(p, i, reflect.Value{}, func(k, v reflect.Value) {
		before := m.Len()
		m.SetMapIndex(k, v)
		if m.Len() == before && (d.pass > 1 || !p.key.refs) {
			d.failf("has stored keys that are equal once they are loaded as a %v, so an entry would be lost", p.key.typ)
		}
	})
}

// syncMap sets the sync.Map at a to the entries at d.b[i].
func (d *decoder) syncMap(p *plan, a address, i int) int {
	m := at[sync.Map](a)
	old := d.formerEntries(a)
	steady := d.isSteady(i)
	if !steady {
		m.Clear()
	}
	defer d.leave(d.enter(p, a))
	return d.entries(p, i, old, func(k, v reflect.Value) {
		if !steady || d.hasCompleteReferences(v) { // What they lead to may have been replaced.
			m.Store(k.Interface(), v.Interface())
		}
	})
}

// entries decodes the stored map at d.b[start], whose plan is p, and calls set with each key and
// value. If the map old is valid, a value that is the same as in old starts as a copy of that.
func (d *decoder) entries(p *plan, start int, old reflect.Value, set func(k, v reflect.Value)) int {
	n, i, isMap := codec.ReadMap(d.b, start)
	if !isMap {
		var ok bool
		if n, i, ok = codec.ReadArray(d.b, start); !ok {
			d.mismatch(p, start)
		}
	}
	key, value := allocate(p.key), allocate(p.elem)
	k, v := key.value(p.key.sliceType.Elem()), value.value(p.elem.sliceType.Elem())
	for range n {
		if !isMap {
			size, first, ok := codec.ReadArray(d.b, i)
			if !ok || size != 2 {
				d.mismatch(p, start)
			}
			i = first
		}
		if d.converts || d.update != nil {
			i = d.deferredEntry(p, isMap, i, old, set)
			continue
		}
		k.SetZero()
		v.SetZero()
		i = d.entry(p, key, value, isMap, i, old)
		set(k, v)
	}
	return i
}

// entry decodes the key at d.b[i] and the value that follows it. escaped means that the key belongs
// to a msgpack map.
func (d *decoder) entry(p *plan, key, value address, escaped bool, i int, old reflect.Value) int {
	s := pathStep{index: i, key: true}
	if text, next, ok := codec.ReadString(d.b, i); escaped && ok && len(text) != len(unescape(text)) {
		doc, path := d.b, d.path
		d.b, d.path = codec.AppendString(nil, string(unescape(text))), nil // The path has offsets in doc.
		d.value(p.key, key, 0)
		d.b = doc
		d.path = path
		i = next
	} else {
		i = d.part(s, p.key, key, i)
	}
	if old.IsValid() && d.same[i] {
		if v := old.MapIndex(key.value(p.key.sliceType.Elem())); v.IsValid() {
			value.value(v.Type()).Set(v)
		}
	}
	return d.part(s, p.elem, value, i)
}

// deferredEntry decodes an entry into memory of its own, and calls set once any converted values in
// it are complete.
func (d *decoder) deferredEntry(p *plan, escaped bool, i int, old reflect.Value, set func(k, v reflect.Value)) (next int) {
	key, value := allocate(p.key), allocate(p.elem)
	d.copied(func() { next = d.entry(p, key, value, escaped, i, old) },
		func() { set(key.value(p.key.sliceType.Elem()), value.value(p.elem.sliceType.Elem())) })
	return next
}

// dynamic decodes the value at d.b[i] into the interface at a.
func (d *decoder) dynamic(p *plan, a address, i int) int {
	next := codec.Skip(d.b, i, 1)
	if d.externalRef(p, a, i) {
		return next
	}
	same := d.update != nil && d.same[i]
	var name []byte
	switch c := d.b[i]; {
	case codec.ClassOf(c) == codec.Integer:
		name = []byte("int")
	case codec.ClassOf(c) == codec.String:
		name = []byte("string")
	case c&^1 == 0xc2:
		name = []byte("bool")
	case c == 0xca || c == 0xcb:
		name = []byte("float64")
	default:
		typ, hasType := codec.Lookup(d.b, i, codec.TypeKey)
		value, hasValue := codec.Lookup(d.b, i, valueKey)
		if !hasType || !hasValue {
			d.mismatch(p, i)
		}
		name, _, _ = codec.ReadString(d.b, typ)
		i = value
	}
	ct := d.byName[string(name)]
	if ct == nil || !ct.plan.typ.Implements(p.typ) {
		if !d.dropped[string(name)] {
			d.failf("holds the stored type %.60q, and no type that implements %v is registered under that name: call savepoint.RegisterType", name, p.typ)
		}
		d.reset(p, a)
		d.drop(i)
		return next
	}
	inner := allocate(ct.plan)
	v := a.value(p.typ)
	if d.inUse(p) && !v.IsNil() && !d.bound[a] && ct.plan.locks {
		if v.Elem().Type() == ct.typ {
			inner.value(ct.typ).Set(v.Elem())
		}
		d.value(ct.plan, inner, i)
		return next
	}
	if d.inUse(p) {
		d.bound[a] = true
	}
	if d.converts || d.update != nil {
		d.deferredDynamic(ct, v, inner, i, same)
		return next
	}
	d.value(ct.plan, inner, i)
	v.Set(inner.value(ct.typ))
	return next
}

// deferredDynamic decodes a value, and sets the interface v once any converted values in it are
// complete. If same is set, the value starts as a copy of the one in v.
func (d *decoder) deferredDynamic(ct *concreteType, v reflect.Value, inner address, i int, same bool) {
	var old address
	if !v.IsNil() && v.Elem().Type() == ct.typ {
		old = allocate(ct.plan)
		old.value(ct.typ).Set(v.Elem())
		if same {
			write(ct.typ, inner, old)
		}
	}
	d.copied(func() { d.value(ct.plan, inner, i) }, func() {
		if size := int(ct.plan.size); old.isNil() || !bytes.Equal(old.bytes(size), inner.bytes(size)) {
			v.Set(inner.value(ct.typ))
		}
	})
}
