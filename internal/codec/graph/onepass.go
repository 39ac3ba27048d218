package graph

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// Most changes to a game leave it with the same shared nodes in the same homes. In that case the
// scan is not needed, and the document can be written in a single pass. The pass assumes that the
// nodes that Identities remembers have the same homes as before, and that no other node is shared.
// It checks these assumptions as it goes. If one is wrong, or anything fails, it gives up, and
// Encode starts again with a scan.

// abandoned is the panic value with which onePass gives up, so that Encode falls back to a scan.
type abandoned struct{}

// maxMisses limits the time wasted on graphs for which onePass keeps failing. Once more than
// maxMisses encodings in a row have needed a scan, onePass is tried only on every maxMisses-th
// encoding.
var maxMisses = threshold.New("graph.maxMisses", 4, 1)

// onePass tries to append the document without a scan. It assumes that the shared nodes, which have
// more than one reference, and their homes are the same as in the previous encoding. If ok is
// false, the caller must scan the graph.
func (e *encoder) onePass(dst, meta []byte) (b []byte, ok bool) {
	ids := e.ids
	if e.converts { // A stand-in has new memory in each encoding, so nothing in it can be assumed.
		return nil, false
	}
	if ids.hosts == nil || (ids.misses > maxMisses && ids.misses%maxMisses != 0) {
		ids.misses++
		return nil, false
	}
	defer func() {
		e.occupied.reset()
		if recover() != nil || !ok {
			ids.misses++
			b, ok = nil, false
		}
	}()
	e.assuming, e.root.visited, e.hosts = true, true, slices.Clone(ids.hosts)
	for _, n := range e.nodes.list {
		e.notable.add(n.start)
	}
	for _, r := range ids.inner {
		n := e.nodes.get(r.key)
		n.within, n.id = e.nodes.get(r.outer), 0
		e.notable.add(n.start)
	}
	e.occupy(e.root.nodeKey)
	b = e.document(dst, meta)
	for _, n := range e.nodes.list {
		if n.shared && !n.visited {
			return nil, false
		}
	}
	ids.misses, ids.hosts = 0, e.hosts
	return b, true
}

// occupy records the memory of a node that onePass is about to write. It abandons the pass if that
// memory overlaps a node that was already written. It also does so for a pointer to a struct that
// holds other games, such as a server with a map of games; the scan then reports that as an error.
func (e *encoder) occupy(k nodeKey) {
	end := k.start + 1 // A map is identified by the address of its header.
	if k.len != mapNode {
		end = k.end()
	}
	if e.occupied.mark(k.start, end) || (k.plan.games != "" && k.len == pointerNode) {
		panic(abandoned{})
	}
}

// assumedReference does the work of encoder.reference during onePass. It appends the reference at
// a, which refers to the node with key k and address target. A node that Identities does not
// remember is assumed to be unshared, and is written in place.
func (e *encoder) assumedReference(b []byte, p *plan, a address, k nodeKey, target address, depth int) []byte {
	if p.external {
		e.checkDoubts(p, a)
	}
	if e.notable.mayHave(k.start) {
		if n, _ := e.nodes.find(k); n != nil {
			return e.rememberedReference(b, p, a, n, target, depth)
		}
	}
	if depth >= detachDepth || k.isResource() || (e.place.local && e.place.field.link) { // It needs an ID.
		panic(abandoned{})
	}
	if p.op != opSyncMap { // A sync.Map lies within the memory of its container.
		e.occupy(k)
	}
	e.hosts[hostIndex(e.place, p)] = true
	home := e.enterNode(p, k.start)
	switch p.op {
	case opPointer:
		b = e.target(b, p.elem, target, 0, depth)
	case opSlice:
		b = e.elements(b, p, a, target, k.len, depth)
	default:
		b = e.entries(b, &node{nodeKey: k, at: target, home: a, via: p}, depth)
	}
	e.place = home
	return b
}

func (e *encoder) rememberedReference(b []byte, p *plan, a address, n *node, target address, depth int) []byte {
	switch {
	case n.within != nil:
		n.within.shared = true
		return e.appendInnerRef(b, n)
	case n != e.root && n.known == nil:
		panic(abandoned{})
	case n.visited || (!n.known.detached && !n.known.home.is(e.place)):
		n.shared = true
		return e.appendRef(b, n.id)
	}
	e.occupy(n.nodeKey)
	n.visited = true
	n.at = target
	n.home = a
	n.via = p
	n.place = e.place
	if n.known.detached {
		e.detached = append(e.detached, n)
		return e.appendRef(b, n.id)
	}
	if depth >= detachDepth {
		panic(abandoned{})
	}
	home := e.enterNode(p, n.start)
	b = e.body(b, n, n.id, depth)
	e.place = home
	return b
}
