package graph

// This file chooses the home of a node among the references to it. Changing the home moves the
// node's entire value in the document, which makes the patch large. So a node keeps its home for as
// long as that reference exists. The exception is a home that lies behind a claim of the last
// priority: another reference may win first, and an unchanged graph then costs a patch. Waiting for
// that claim would instead take elements out of their collections.

// A place identifies where in the graph a reference is located, by its containing node and struct
// field. It ignores slice indexes and map keys.
type place struct {
	container uintptr // the start of the node whose memory has the reference
	field     *field  // the innermost field that leads to it
	local     bool    // that field is part of the container, and not of a node further out
	standIn   bool    // the reference lies in a stand-in, or in an optional field, which may have one
}

// inside returns the place within a node, given the place and the type of the reference to it, and
// the start of its memory. A stand-in has new memory in each encoding, and so may the slices and
// maps in it. They are no containers, or no home in them would ever be found again.
func (p place) inside(via *plan, start uintptr) place {
	switch {
	case via != nil && via.conv != nil:
		p.standIn = true
	case !p.standIn || via == nil || via.op == opPointer:
		p = place{container: start, field: p.field}
	}
	return p
}

// enterStandIn sets p.standIn, and returns its previous value.
func (p *place) enterStandIn() (outer bool) {
	outer, p.standIn = p.standIn, true
	return outer
}

// is reports whether two places are the same, or differ only by an index or a key.
func (p place) is(other place) bool {
	return p.container == other.container && p.local == other.local && (!p.local || p.field == other.field)
}

// enterNode updates e.place as the encoder follows a reference of type via into the node whose
// memory begins at start. It returns the previous place, which is the node's home.
func (e *encoder) enterNode(via *plan, start uintptr) (home place) {
	home, e.place = e.place, e.place.inside(via, start)
	return home
}

// hostIndex returns the index in Identities.hosts for a reference of type via at the place p. That
// table records which struct fields led to the home of a node. Each field has two entries: one for
// pointers, and one for slices and maps. For example, a field of type []*Player can be the home of
// its slice, while the players have their homes elsewhere.
func hostIndex(p place, via *plan) int {
	if via.op == opPointer {
		return 2*p.field.number + 1
	}
	return 2 * p.field.number
}

// A claim is a reference that is a candidate for the home of a node. The first claim that the scan
// handles for a node wins.
type claim struct {
	node  *node
	slot  address
	via   *plan
	place place
	link  bool // the reference is a field of a struct of the node's own type
}

// The priorities of claims, from highest to lowest. Claims of equal priority are handled in the
// order in which they were found.
const (
	now = iota
	soon
	later
	last
)

// priority returns the priority of a claim. It favors the reference that was the node's home in the
// previous encoding. direct reports whether the reference is itself a field of a struct, and not,
// say, an element of a slice.
func (e *encoder) priority(c *claim, direct bool) int {
	known := c.node.known
	remembered := known != nil && known.home.container != 0
	if remembered {
		if known.home.is(c.place) {
			return now
		}
		if known.home.field == c.place.field { // A slice has grown, for example.
			return soon
		}
	}
	switch {
	case direct && c.via.op == opPointer && c.via.elem.listed:
		return last // The elements of a collection belong in it, not in a field that points to the current one.
	case remembered, e.ids.hosts != nil && !e.ids.hosts[hostIndex(c.place, c.via)]:
		return later // The old home is probably elsewhere: it is remembered, or this field held no homes last time.
	}
	return now
}

func (e *encoder) claim(c *claim) {
	n := c.node
	if outer := n.within; outer != nil {
		outer.shared = true
		if outer.via == nil && !outer.visited { // A union has no home.
			outer.visited, outer.place, e.queue = true, c.place, append(e.queue, outer)
		}
		return
	}
	if n.visited {
		n.shared = true
		return
	}
	n.visited = true
	n.home = c.slot
	n.via = c.via
	n.place = c.place
	// A linked list is stored in the table, where an insertion does not move the other elements.
	n.detached = c.link || (n.known != nil && n.known.detached)
	e.hosts[hostIndex(c.place, c.via)] = true
	e.queue = append(e.queue, n)
}
