package graph

// This file chooses the home of a node among the references to it. Moving a home moves the whole
// value in the document, so a node stays where it was for as long as it is referred to from there.

// A place is where a reference is.
type place struct {
	container uintptr // the start of the node whose memory has the reference
	field     *field  // the innermost field that leads to it
	local     bool    // that field is part of the container, and not of a node further out
}

// is reports whether two places are the same, or differ only by an index or a key.
func (p place) is(other place) bool {
	return p.container == other.container && p.local == other.local && (!p.local || p.field == other.field)
}

// enterNode moves e.place from a home into its node, and returns the home.
func (e *encoder) enterNode(start uintptr) (home place) {
	home, e.place = e.place, place{container: start, field: e.place.field}
	return home
}

// hostIndex returns the index in Identities.hosts for a reference of type via. A field can be the
// home of its slice or map without being the home of what the pointers in it refer to.
func hostIndex(p place, via *plan) int {
	if via.op == opPointer {
		return 2*p.field.number + 1
	}
	return 2 * p.field.number
}

// A claim is a reference to a node, which becomes its home if it is the first.
type claim struct {
	node  *node
	slot  address
	via   *plan
	place place
	link  bool // the reference is a field of a struct of the node's own type
}

// The priorities of claims. Claims of equal priority are handled in the order they were found.
const (
	now = iota
	soon
	later
	last
)

// priority returns when a claim is handled. direct says that the reference is a field of a struct.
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
		return later // A node without an ID had its only reference in a field that had homes.
	}
	return now
}

func (e *encoder) claim(c *claim) {
	n := c.node
	if outer := n.within; outer != nil {
		if outer.shared = true; outer.via == nil && !outer.visited { // A union has no home.
			outer.visited, outer.place, e.queue = true, c.place, append(e.queue, outer)
		}
		return
	}
	if n.visited {
		n.shared = true
		return
	}
	n.visited, n.home, n.via, n.place = true, c.slot, c.via, c.place
	// A linked list is stored in the table, where an insertion does not move the other elements.
	n.detached = c.link || n.known != nil && n.known.detached
	e.hosts[hostIndex(c.place, c.via)] = true
	e.queue = append(e.queue, n)
}
