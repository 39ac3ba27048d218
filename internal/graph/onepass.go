package graph

import "slices"

// Most changes to a game leave it with the same shared nodes in the same homes. Then the scan is
// not needed: the document is written in one pass, with the nodes that Identities remembers, and
// all others are taken to be unshared. The pass checks these assumptions as it goes. If one is
// wrong, or anything fails, it gives up, and Encode starts again with a scan.

// abandoned is the panic that ends the pass.
type abandoned struct{}

// maxMisses is after how many failed passes in a row they are tried only once in so many encodings.
const maxMisses = 4

// onePass appends the document if the assumptions hold.
func (e *encoder) onePass(dst, meta []byte) (b []byte, ok bool) {
	ids := e.ids
	if ids.hosts == nil || ids.misses > maxMisses && ids.misses%maxMisses != 0 {
		ids.misses++
		return nil, false
	}
	defer func() {
		if e.occupied.reset(); recover() != nil || !ok {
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

// occupy gives up if a node shares memory with one that has been written.
func (e *encoder) occupy(k nodeKey) {
	end := k.start + 1 // A map is identified by the address of its header.
	if k.len != mapNode {
		end = k.end()
	}
	if e.occupied.mark(k.start, end) || k.plan.games != "" && k.len == pointerNode {
		panic(abandoned{})
	}
}

// assumedReference appends the reference at a to the node k, whose memory is at target.
func (e *encoder) assumedReference(b []byte, p *plan, a address, k nodeKey, target address, depth int) []byte {
	if e.notable.mayHave(k.start) {
		if n, _ := e.nodes.find(k); n != nil {
			return e.rememberedReference(b, p, a, n, target, depth)
		}
	}
	if depth >= detachDepth || k.isResource() || e.place.local && e.place.field.link { // It needs an ID.
		panic(abandoned{})
	}
	if p.op != opSyncMap { // That one is part of its container.
		e.occupy(k)
	}
	e.hosts[hostIndex(e.place, p)] = true
	home := e.enterNode(k.start)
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
	case n.visited || !n.known.detached && !n.known.home.is(e.place):
		n.shared = true
		return e.appendRef(b, n.id)
	}
	e.occupy(n.nodeKey)
	n.visited, n.at, n.home, n.via, n.place = true, target, a, p, e.place
	if n.known.detached {
		e.detached = append(e.detached, n)
		return e.appendRef(b, n.id)
	}
	if depth >= detachDepth {
		panic(abandoned{})
	}
	home := e.enterNode(n.start)
	b = e.body(b, n, n.id, depth)
	e.place = home
	return b
}
