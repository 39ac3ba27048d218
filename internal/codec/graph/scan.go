package graph

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A box gives an address to the value in an interface. For a pointer or a map, that is the
// interface's own data word. Any other value is copied. Several interfaces may share one immutable
// value, but the encoder identifies references by their addresses, so each interface needs its own
// copy.
type box struct {
	plan *plan
	at   address
}

// scan finds the nodes of the graph and their homes.
func (e *encoder) scan() {
	for _, n := range e.nodes.list {
		n.visited = false
		n.shared = false
		n.detached = n.via == nil && n.detached
	}
	e.root.visited, e.values = true, 0
	e.queue, e.hosts = append(e.queue[:0], e.root), make([]bool, 2*e.fieldCount)
	var handled [last + 1]int // the number of nodes or claims handled so far, by priority
	for i := range e.deferred {
		clear(e.deferred[i])
		e.deferred[i] = e.deferred[i][:0]
	}
	for priority := now; priority <= last; {
		switch next := handled[priority]; {
		case priority == now && next < len(e.queue):
			handled[now]++
			e.scanNode(e.queue[next])
		case priority != now && next < len(e.deferred[priority]):
			handled[priority]++
			e.claim(&e.deferred[priority][next])
			priority = now
		default:
			priority++
		}
	}
}

func (e *encoder) scanNode(n *node) {
	e.place = n.place.inside(n.via, n.start)
	switch n.len {
	case pointerNode:
		if n.plan.games != "" { // Register accepted the type only because some of its values are external.
			e.fail(n.home, fmt.Errorf("leads to %s, which holds other games that would be stored with this one: name this value in Kind.External too (so far, Kind.External names only other values of its type)", n.plan.games))
		}
		e.count(1, n.home)
		e.scanValue(n.plan, n.at, nil, 0)
	case convertedNode, convertedSlot:
		e.count(1, n.home)
		e.scanValue(n.plan.elem, n.at, nil, 0)
	case mapNode:
		t, p := e.tableOf(n), n.via
		if p.key.refs || p.elem.refs {
			for _, entry := range t.order {
				e.scanValue(p.key, t.keys.element(p.key, entry.index), nil, 0)
				e.scanValue(p.elem, t.values.element(p.elem, entry.index), nil, 0)
			}
		}
	default:
		if n.plan.typ != byteType {
			e.count(n.len, n.home)
		}
		e.scanElements(n.plan, n.at, n.len, 0)
	}
}

// count adds n to the number of values found so far, and fails the encoding if the graph has too
// many. where is the address to report in the error.
func (e *encoder) count(n int, where address) {
	e.values += int64(n)
	if e.values > codec.MaxElements {
		e.failTooMany(where)
	}
}

func (e *encoder) failTooMany(where address) {
	e.fail(where, fmt.Errorf("%w: the game has more than %d values; split it, or list the field in Kind.Skip", ErrTooLarge, codec.MaxElements))
}

func (e *encoder) scanElements(p *plan, a address, n, depth int) {
	if p.refs {
		for i := range n {
			e.scanValue(p, a.element(p, i), nil, depth)
		}
	}
}

// scanValue creates a claim for each node that the value at a refers to. owner is the plan of the
// struct if the value is a field, and otherwise nil. depth is the number of enclosing interfaces.
func (e *encoder) scanValue(p *plan, a address, owner *plan, depth int) {
	switch p.op {
	case opStruct:
		outer := e.place
		for _, f := range p.refFields {
			e.place.field, e.place.local = f, true
			e.scanValue(f.plan, a.add(f.offset), p, depth)
		}
		e.place = outer
	case opArray:
		e.scanElements(p.elem, a, p.len, depth)
	case opOptional:
		if state := e.stateAt(p, a); !state.isNil() {
			outer := e.place.enterStandIn()
			e.scanValue(p.elem, state, owner, depth)
			e.place.standIn = outer
		}
	case opConverted:
		if depth > maxDepth {
			e.failTooDeep(a)
		}
		e.count(1, a)
		outer := e.place.enterStandIn()
		e.scanValue(p.elem, e.convertValue(p, a), nil, depth+1)
		e.place.standIn = outer
	case opInterface:
		if b, ok := e.boxOf(p, a); ok {
			if depth > maxDepth {
				e.failTooDeep(a)
			}
			e.count(1, a)
			e.scanValue(b.plan, b.at, nil, depth+1)
		}
	case opPointer, opSlice, opMap, opSyncMap:
		k, target, ok := e.keyOf(p, a)
		if !ok {
			return
		}
		if p.external {
			e.checkDoubts(p, a)
		}
		c := claim{e.nodes.get(k), a, p, e.place, p.op == opPointer && owner == p.elem}
		c.node.at = target
		if priority := e.priority(&c, owner != nil); priority == now || c.node.visited {
			e.claim(&c)
		} else {
			e.deferred[priority] = append(e.deferred[priority], c)
		}
	}
}

// keyOf returns the key and the address of the node that the reference at a refers to. ok is false
// if there is no such node, because the reference is nil, is an external value, or refers to zero
// bytes of memory.
func (e *encoder) keyOf(p *plan, a address) (k nodeKey, target address, ok bool) {
	if p.op == opSyncMap {
		return nodeKey{a.number(), p.identity, mapNode}, a, true
	}
	if p.conv != nil {
		return e.convertedKey(p, a)
	}
	target = *at[address](a)
	switch {
	case target.isNil(), p.external && e.externalName(p.typ, target) != "":
		return k, target, false
	case p.op == opMap:
		return nodeKey{target.number(), p.identity, mapNode}, target, true
	case p.op == opPointer:
		return nodeKey{target.number(), p.elem, pointerNode}, target, p.elem.size > 0
	}
	n := at[sliceHeader](a).len
	return nodeKey{target.number(), p.elem, n}, target, n > 0 && p.elem.size > 0
}

func (c *Codec) externalName(t reflect.Type, target address) string {
	return c.externals[externalID{t, target}]
}

// concreteOf returns the value in the interface at a, and its type if that is registered.
func (e *encoder) concreteOf(p *plan, a address) (reflect.Value, *concreteType) {
	v := a.value(p.typ).Elem()
	if !v.IsValid() {
		return v, nil
	}
	if e.recent == nil || e.recent.typ != v.Type() {
		e.recent = e.concrete[v.Type()]
	}
	return v, e.recent
}

// boxOf returns the box of the interface at a, if it holds a value that contains references.
func (e *encoder) boxOf(p *plan, a address) (box, bool) {
	v, ct := e.concreteOf(p, a)
	if ct == nil || !ct.plan.refs {
		return box{}, false
	}
	return e.box(v, ct, a), true
}

// box returns the box of v, the value in the interface at a.
func (e *encoder) box(v reflect.Value, ct *concreteType, a address) box {
	if k := v.Kind(); k == reflect.Pointer || k == reflect.Map {
		return box{ct.plan, a.interfaceData()}
	}
	b, ok := e.boxes[a]
	if !ok {
		b = box{ct.plan, allocate(ct.plan)}
		b.at.value(ct.typ).Set(v)
		if ct.plan.refs || ct.plan.fallible { // Other boxes are not needed again, not even for an error's path.
			e.boxes[a] = b
		}
	}
	return b
}
