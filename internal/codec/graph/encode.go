package graph

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// An encoder holds the state of one call of Encode.
type encoder struct {
	*Codec
	ids        *Identities
	root       *node
	nodes      nodeSet
	boxes      map[address]box
	standIns   map[standInKey]standIn
	sightings  []sighting
	targets    []uintptr       // see layout
	references []reference     // see Holder
	ordering   int             // the nesting of stand-ins and their slices in appendOrder
	used       map[uint32]bool // the IDs in use; nil until a random ID is needed

	queue    []*node           // the visited nodes, in order
	deferred [last + 1][]claim // by priority
	place    place             // the place of the value that is being scanned
	hosts    []bool            // see Identities
	occupied *occupancy
	notable  addressFilter // the nodes that have an ID or lie within another; only they are looked up
	detached []*node       // nodes to be written to the table of objects
	scratch  []byte

	assuming      bool          // onePass is running, so there has been no scan
	values        int64         // the number of values found in the graph so far
	limit         int           // the maximum length of the output
	recent        *concreteType // the latest result of concreteOf
	recentPointer *concreteType // the latest pointer type that dynamic has written
	recentWord    address       // the first word of that interface, which identifies the type
	current       address       // the latest value whose methods were called
}

var encoders = sync.Pool{New: func() any {
	return &encoder{boxes: map[address]box{}, standIns: map[standInKey]standIn{}, occupied: new(occupancy)}
}}

// defaultMaxBytes is the size of a document beyond which Encode stops, unless SetMaxBytes is
// called.
const defaultMaxBytes = 1 << 30

// SetMaxBytes sets the size beyond which Encode stops. It must be called before the Codec is in
// use.
func (c *Codec) SetMaxBytes(n int) { c.maxBytes = n }

// Encode appends to dst the document of the graph at root, which is a pointer to the Codec's type.
// meta is an encoded value that is stored under MetaKey. Encode does not modify the graph. The
// error is an *Error.
func (c *Codec) Encode(dst []byte, root any, meta []byte, ids *Identities) ([]byte, error) {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	b, sightings, err := c.encode(dst, root, meta, ids, nil)
	if c.seats && err == nil {
		c.rememberSeats(ids, sightings)
	}
	return b, err
}

// encode implements Encode. If each is not nil, it is called for every node of the graph.
func (c *Codec) encode(dst []byte, root any, meta []byte, ids *Identities, each func(*node)) (b []byte, _ []sighting, err error) {
	e := encoders.Get().(*encoder)
	defer func() {
		if x := recover(); x != nil {
			err = asError(x, func() string { return e.pathTo(e.current) })
		}
		e.reset()
		encoders.Put(e)
	}()
	start := func() {
		a := addressOf(reflect.ValueOf(root))
		e.Codec = c
		e.ids = ids
		e.limit = len(dst) + min(c.maxBytes, math.MaxInt-len(dst))
		e.root = e.nodes.get(nodeKey{a.number(), c.root, pointerNode})
		e.root.at = a
		e.recall()
	}
	start()
	if each == nil {
		if b, ok := e.onePass(dst, meta); ok {
			e.rememberLayout()
			e.hold()
			return b, e.sightings, nil
		}
	}
	if e.assuming {
		e.reset()
		start()
	}
	e.scan()
	if e.findAliases() {
		if e.root.within != nil {
			e.fail(e.root.within.home, errors.New("refers to an outer value that has the game itself as a field or element: add the outer value to Kind.External, or list the field in Kind.Skip"))
		}
		e.scan() // Choose the homes again, because an inner node is only a reference and cannot hold one.
		e.checkContainers()
	}
	e.assignIDs()
	b = e.document(dst, meta)
	e.rememberAll()
	e.rememberLayout()
	e.hold()
	if each != nil {
		for _, n := range e.nodes.list {
			if n.visited || n.within != nil {
				each(n)
			}
		}
	}
	return b, e.sightings, nil
}

// reset clears e for reuse. It drops all references to the graph, but keeps the allocated buffers.
func (e *encoder) reset() {
	e.nodes.reset()
	clear(e.references)
	clear(e.boxes)
	clear(e.standIns)
	for i, claims := range e.deferred {
		clear(claims)
		e.deferred[i] = claims[:0]
	}
	*e = encoder{nodes: e.nodes, boxes: e.boxes, standIns: e.standIns, queue: e.queue, deferred: e.deferred, occupied: e.occupied, scratch: e.scratch,
		targets: e.targets[:0], references: e.references[:0]}
}

func (e *encoder) document(b, meta []byte) []byte {
	p, start := e.Codec.root, len(b)
	e.values, e.place = 2*int64(len(p.fields)+2), place{container: e.root.start}
	b = codec.AppendMap(b, len(p.fields)+1)
	first := len(b)
	b = append(codec.AppendString(b, MetaKey), meta...)
	fields := len(b)
	b = e.fields(b, p, e.root.at, 1)
	if len(e.detached) == 0 {
		return b
	}
	type object struct {
		id       uint32
		from, to int
	}
	var objects []object
	end := len(b)
	for i := 0; i < len(e.detached); i++ { // Writing one may detach others.
		n, from := e.detached[i], len(b)
		e.count(2, n.home)
		e.place = n.place.inside(n.via, n.start)
		if n.len == pointerNode {
			b = e.value(b, n.plan, n.at, 2)
		} else if n.isConverted() {
			b = e.value(b, n.plan.elem, n.at, 2)
		} else {
			b = e.body(b, n, 0, 2)
		}
		objects = append(objects, object{n.id, from, len(b)})
	}
	slices.SortFunc(objects, func(x, y object) int { return cmp.Compare(x.id, y.id) })
	doc := append(codec.AppendMap(make([]byte, 0, len(b)-start+6*len(objects)+20), len(p.fields)+2), b[first:fields]...)
	doc = codec.AppendMap(codec.AppendString(doc, objectsKey), len(objects))
	for _, o := range objects {
		doc = append(codec.AppendUint(doc, uint64(o.id)), b[o.from:o.to]...)
	}
	return append(b[:start], append(doc, b[fields:end]...)...)
}

// enter is called before a map or array of n values is written at the given nesting depth. It fails
// the encoding if the document has too many values, is too deep or is too long. a is the address of
// the value, for the error.
func (e *encoder) enter(b []byte, a address, n, depth int) {
	e.values += int64(n)
	if e.values > codec.MaxElements || depth >= maxDepth || len(b) > e.limit {
		e.failLimit(b, a, depth)
	}
}

func (e *encoder) failLimit(b []byte, a address, depth int) {
	if len(b) > e.limit {
		e.fail(a, fmt.Errorf("%w: the game has more than %d bytes: raise Options.MaxState, or list the field in Kind.Skip", ErrTooLarge, e.maxBytes))
	}
	if depth >= maxDepth {
		e.failTooDeep(a)
	}
	e.failTooMany(a)
}

func (e *encoder) failTooDeep(a address) {
	e.fail(a, fmt.Errorf("%w: too many levels of values are nested directly, rather than through pointers, slices or maps; if an interface holds one of these values, make it hold a pointer to the value instead", ErrTooLarge))
}

// failUnregistered fails for an interface that holds a value of type t. Registering another
// module's type is rarely enough to store it, so the remedy names Packages and a conversion too.
func (e *encoder) failUnregistered(a address, t reflect.Type) {
	const register = "call savepoint.RegisterType for it before keep.Register"
	const convert = "convert it to a plain type with keep.Convert in Kind.Conversions"
	named := t
	if t.PkgPath() == "" && t.Kind() == reflect.Pointer {
		named = t.Elem()
	}
	pkg := named.PkgPath()
	needsPackage := e.Codec.rules.foreign(pkg) && !inStandardLibrary(pkg) && !isProtobuf(named)
	remedy := register + ", or list the field in Kind.Skip"
	if needsPackage {
		remedy = fmt.Sprintf("%s, and list %q in Kind.Packages if a second error asks for that, or %s", register, pkg, convert)
	} else if e.Codec.rules.other(pkg) {
		remedy = register + ", or " + convert
	}
	e.fail(a, fmt.Errorf("holds a %v, which is not registered: %s", t, remedy))
}

func (e *encoder) failLeaf(a address, p *plan, err error) {
	e.fail(a, fmt.Errorf("is a %v that could not be loaded again if it were saved: %w; %s, or list the field in Kind.Skip", p.typ, err, convertAdvice(p.typ)))
}

// value appends the encoding of the value at a. depth is the number of enclosing maps and arrays.
func (e *encoder) value(b []byte, p *plan, a address, depth int) []byte {
	switch p.op {
	case opBool:
		return codec.AppendBool(b, *at[bool](a))
	case opInt:
		return codec.AppendInt(b, loadInt(a, p.size))
	case opUint:
		return codec.AppendUint(b, loadUint(a, p.size))
	case opFloat:
		return codec.AppendFloat(b, loadFloat(a, p.size))
	case opString:
		return e.string(b, a)
	case opStruct:
		e.enter(b, a, 2*len(p.fields), depth)
		start := len(b)
		b = e.fields(codec.AppendMap(b, len(p.fields)), p, a, depth+1)
		if p.personal != nil {
			e.sightings = append(e.sightings, sighting{p, a, maphash.Bytes(seatSeed, b[start:])})
		}
		return b
	case opConverted:
		return e.value(b, p.elem, e.convertValue(p, a), depth)
	case opOptional:
		if state := e.stateAt(p, a); !state.isNil() {
			outer := e.place.enterStandIn()
			b = e.value(b, p.elem, state, depth)
			e.place.standIn = outer
			return b
		}
		return append(b, codec.Nil)
	case opArray:
		return e.elements(b, p, a, a, p.len, depth)
	case opPointer, opSlice, opMap, opSyncMap:
		return e.reference(b, p, a, depth)
	case opInterface:
		return e.dynamic(b, p, a, depth)
	}
	return e.opaque(b, p, a, depth)
}

func (e *encoder) string(b []byte, a address) []byte {
	b = codec.AppendString(b, *at[string](a))
	if len(b) > e.limit {
		e.failLimit(b, a, 0)
	}
	return b
}

func (e *encoder) fields(b []byte, p *plan, a address, depth int) []byte {
	field, local := e.place.field, e.place.local
	for i := range p.fields {
		f := &p.fields[i]
		if n := len(b); len(f.key) <= len(f.shortKey) && cap(b)-n >= len(f.shortKey) { // This avoids a call.
			*(*[len(f.shortKey)]byte)(b[n:cap(b)]) = f.shortKey
			b = b[:n+len(f.key)]
		} else {
			b = append(b, f.key...)
		}
		switch x := a.add(f.offset); f.plan.op { // The most common types save another call.
		case opInt:
			b = codec.AppendInt(b, loadInt(x, f.plan.size))
		case opBool:
			b = codec.AppendBool(b, *at[bool](x))
		case opFloat:
			b = codec.AppendFloat(b, loadFloat(x, f.plan.size))
		case opString:
			b = e.string(b, x)
		default:
			e.place.field, e.place.local = f, true
			b = e.value(b, f.plan, x, depth)
		}
	}
	e.place.field, e.place.local = field, local
	return b
}

// elements appends a slice or array whose plan is p and whose n elements start at data. where is
// the address of the slice or array itself, for error messages.
func (e *encoder) elements(b []byte, p *plan, where, data address, n, depth int) []byte {
	if p.packed {
		if n > e.limit-len(b) {
			e.limit = 0
			e.failLimit(b, where, depth)
		}
		if p.typ == rawJSONType {
			return codec.AppendString(b, string(data.bytes(n)))
		}
		return codec.AppendBinary(b, data.bytes(n))
	}
	e.enter(b, where, n, depth)
	b = codec.AppendArray(b, n)
	if p.elem.op == opInt {
		for i := range n {
			b = codec.AppendInt(b, loadInt(data.element(p.elem, i), p.elem.size))
		}
		return b
	}
	for i := range n {
		b = e.value(b, p.elem, data.element(p.elem, i), depth+1)
	}
	return b
}

// opaque appends a value that has a special encoding: an atomic, a time or a leaf. For a type that
// cannot be stored, it fails the encoding.
func (e *encoder) opaque(b []byte, p *plan, a address, depth int) []byte {
	var err error
	switch start := len(b); p.op {
	case opAtomic:
		b = appendAtomic(b, p, a)
	case opOnce:
		b = codec.AppendBool(b, hasBegun(a))
	case opTime:
		if b, err = appendTime(b, *at[time.Time](a)); err != nil {
			e.fail(a, err)
		}
	case opLeaf:
		if v := a.value(p.typ); v.Kind() == reflect.Slice && v.IsNil() {
			return append(b, codec.Nil)
		}
		e.current = a
		if b, err = p.leaf.Append(b, a.pointer(p.typ)); err == nil {
			err = checkLeaf(b[start:], depth)
		}
		if err != nil {
			e.failLeaf(a, p, err)
		}
		e.checkPrecision(p, a, b[start:])
	default:
		e.fail(a, fmt.Errorf("%s; to omit the field, list it in Kind.Skip", p.problem))
	}
	return b
}

// checkLeaf validates b, the output of a type's own encoding methods. It returns an error if b is
// malformed or too deep, or if the decoder would mistake b for nil or for a map with a special key
// such as "$ref".
func checkLeaf(b []byte, depth int) error {
	if b[0] == codec.Nil {
		return errors.New("the type's encoding methods encode it as nil")
	}
	if n, i, ok := codec.ReadMap(b, 0); ok && n > 0 {
		if key, _, _ := codec.ReadString(b, i); bytes.HasPrefix(key, []byte("$")) {
			return fmt.Errorf("the type's encoding methods write the reserved key %q: keys must not start with $", key)
		}
	}
	return codec.Scan(b, codec.Limits{Depth: max(1, maxDepth-depth)})
}

// reference appends the pointer, slice or map at a.
func (e *encoder) reference(b []byte, p *plan, a address, depth int) []byte {
	k, target, isNode := e.keyOf(p, a)
	if isNode && k == e.root.nodeKey { // Many objects point back to the game.
		return e.appendRef(b, 0)
	}
	if isNode && !p.locks { // A load allocates the locks that were nil.
		e.targets = append(e.targets, k.start)
		e.references = append(e.references, reference{k, a, p})
	}
	switch {
	case target.isNil():
		return append(b, codec.Nil)
	case !isNode && p.external && e.externalName(p.typ, target) != "":
		return e.appendExternal(b, e.externalName(p.typ, target))
	case isNode && e.assuming:
		return e.assumedReference(b, p, a, k, target, depth)
	case isNode && (e.notable.mayHave(k.start) || depth >= detachDepth || k.len == mapNode):
	case p.op == opSlice:
		return e.elements(b, p, a, target, k.len, depth)
	default:
		return e.target(b, p.elem, target, 0, depth)
	}
	n, _ := e.nodes.find(k)
	switch {
	case n == nil || (!n.visited && n.within == nil):
		e.fail(a, errors.New("changed during the save: hold the game's lock while you save it"))
	case n.within != nil:
		return e.appendInnerRef(b, n)
	case n.home != a:
		return e.appendRef(b, n.id)
	case n.detached || (depth >= detachDepth && p.op != opSyncMap):
		e.assignID(n)
		n.detached, e.detached = true, append(e.detached, n)
		return e.appendRef(b, n.id)
	}
	return e.body(b, n, n.id, depth)
}

// body appends the contents of a node: the pointer's target, the slice's elements or the map's
// entries. If id is not 0, the ID is written with the contents.
func (e *encoder) body(b []byte, n *node, id uint32, depth int) []byte {
	if n.len == pointerNode {
		return e.target(b, n.plan, n.at, id, depth)
	}
	if n.isConverted() {
		return e.target(b, n.plan.elem, n.at, id, depth)
	}
	if id != 0 {
		b, depth = e.appendWrapper(b, id), depth+1
	}
	switch {
	case n.len == mapNode:
		return e.entries(b, n, depth)
	case n.via == nil: // a union
		return e.elements(b, &plan{elem: n.plan, packed: n.plan.typ == byteType}, n.at, n.at, n.len, depth)
	}
	return e.elements(b, n.via, n.home, n.at, n.len, depth)
}

// target appends the value that a pointer refers to.
func (e *encoder) target(b []byte, p *plan, a address, id uint32, depth int) []byte {
	switch {
	case p.op == opStruct && id != 0:
		e.enter(b, a, 2*len(p.fields)+2, depth)
		b = codec.AppendUint(codec.AppendString(codec.AppendMap(b, len(p.fields)+1), idKey), uint64(id))
		return e.fields(b, p, a, depth+1)
	case id != 0:
		b, depth = e.appendWrapper(b, id), depth+1
	case p.op >= opSlice || (p.op == opLeaf && p.typ.Kind() == reflect.Slice):
		// The target may be nil or a reference, which must not be mistaken for the pointer.
		e.enter(b, a, 2, depth)
		b, depth = codec.AppendString(codec.AppendMap(b, 1), valueKey), depth+1
	}
	return e.value(b, p, a, depth)
}

func (e *encoder) appendWrapper(b []byte, id uint32) []byte {
	e.values += 4
	b = codec.AppendUint(codec.AppendString(codec.AppendMap(b, 2), idKey), uint64(id))
	return codec.AppendString(b, valueKey)
}

func (e *encoder) appendRef(b []byte, id uint32) []byte {
	e.values += 2
	return codec.AppendUint(codec.AppendString(codec.AppendMap(b, 1), refKey), uint64(id))
}

func (e *encoder) appendExternal(b []byte, name string) []byte {
	e.values += 2
	return codec.AppendString(codec.AppendString(codec.AppendMap(b, 1), externalKey), name)
}

// appendInnerRef appends a reference to n, which lies within another node. The reference consists
// of the outer node's ID and the fields and indexes that lead to n.
func (e *encoder) appendInnerRef(b []byte, n *node) []byte {
	outer := n.within
	if outer.via == nil && outer.detached { // A union is written with the first reference to it.
		outer.detached, e.detached = false, append(e.detached, outer)
	}
	steps, _ := locate(outer, n.nodeKey)
	e.values += int64(6 + len(steps))
	keys := 3
	if n.len == pointerNode {
		keys = 2
	}
	b = codec.AppendArray(codec.AppendString(codec.AppendMap(b, keys), atKey), len(steps))
	for _, s := range steps {
		if s.field != nil {
			b = append(b, s.field.key...)
		} else {
			b = codec.AppendInt(b, int64(s.index))
		}
	}
	if n.len != pointerNode {
		b = codec.AppendInt(codec.AppendString(b, lenKey), int64(n.len))
	}
	return codec.AppendUint(codec.AppendString(b, refKey), uint64(outer.id))
}

// entries appends the keys and values of the map node n.
func (e *encoder) entries(b []byte, n *node, depth int) []byte {
	if e.assuming {
		e.copyEntries(n)
		e.sort(n, false)
	}
	t, p := n.table, n.via
	if !p.plainKeys() {
		e.enter(b, n.home, 3*len(t.order), depth+1)
		b = codec.AppendArray(b, len(t.order))
		for _, en := range t.order {
			b = e.value(codec.AppendArray(b, 2), p.key, t.keys.element(p.key, en.index), depth+2)
			b = e.value(b, p.elem, t.values.element(p.elem, en.index), depth+2)
		}
		return b
	}
	e.enter(b, n.home, 2*len(t.order), depth)
	b = codec.AppendMap(b, len(t.order))
	for _, en := range t.order {
		if p.key.op == opInt || p.key.op == opUint {
			b = e.value(b, p.key, t.keys.element(p.key, en.index), depth+1)
		} else {
			b = codec.AppendString(b, en.text)
		}
		b = e.value(b, p.elem, t.values.element(p.elem, en.index), depth+1)
	}
	return b
}

// dynamic appends the value that the interface at a holds.
func (e *encoder) dynamic(b []byte, p *plan, a address, depth int) []byte {
	if ct := e.recentPointer; ct != nil && *at[address](a) == e.recentWord { // This avoids reflection.
		return e.typed(b, ct, box{ct.plan, a.interfaceData()}, a, depth)
	}
	v, ct := e.concreteOf(p, a)
	switch {
	case !v.IsValid():
		return append(b, codec.Nil)
	case (ct == nil || ct.plan.external) && isReference(v) && e.externalName(v.Type(), addressOf(v)) != "":
		return e.appendExternal(b, e.externalName(v.Type(), addressOf(v)))
	case ct == nil && v.Type() == reflect.PointerTo(e.Codec.root.typ):
		e.fail(a, errors.New("holds a game, so the path probably leads through a server to its other games: name the server in Kind.External, or list the field that points to it in Kind.Skip"))
	case ct == nil:
		e.failUnregistered(a, v.Type())
	case ct.problem != "":
		e.fail(a, fmt.Errorf("holds a %v, which is registered but cannot be stored: %s", ct.typ, ct.problem))
	case ct.builtin && ct.name == "bool":
		return codec.AppendBool(b, v.Bool())
	case ct.builtin && ct.name == "int":
		return codec.AppendInt(b, v.Int())
	case ct.builtin && ct.name == "float64":
		return codec.AppendFloat(b, v.Float())
	case ct.builtin && ct.name == "string":
		return codec.AppendString(b, v.String())
	}
	e.checkDoubts(ct.plan, a)
	if v.Kind() == reflect.Pointer && !ct.plan.external {
		e.recentPointer, e.recentWord = ct, *at[address](a)
	}
	return e.typed(b, ct, e.box(v, ct, a), a, depth)
}

// typed appends v, the value in the interface at a, wrapped in a map that also names its concrete
// type.
func (e *encoder) typed(b []byte, ct *concreteType, v box, a address, depth int) []byte {
	e.enter(b, a, 4, depth)
	return e.value(append(b, ct.prefix...), v.plan, v.at, depth+1)
}
