package graph

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// findAliases finds the nodes whose memory lies within another node, such as the target of a
// pointer to a field or to a slice element, and sets their field within. For slices that overlap
// only in part, it creates a union node that contains them all. It reports whether any nodes
// overlap.
func (e *encoder) findAliases() (found bool) {
	for rest := e.overlapping(); len(rest) > 0; {
		end, count := rest[0].end(), 1
		for ; count < len(rest) && rest[count].start < end; count++ {
			end = max(end, rest[count].end())
		}
		if count > 1 {
			e.merge(rest[:count], end)
			found = true
		}
		rest = rest[count:]
	}
	return found
}

// overlapping returns the nodes that overlap another node, sorted by address. It finds them with a
// bitmap first, because sorting all nodes would be the slowest part of encoding, and most graphs
// have few overlaps or none.
func (e *encoder) overlapping() (nodes []*node) {
	var contested [][2]uintptr
	for _, n := range e.queue {
		if n.hasMemory() && e.occupied.mark(n.start, n.end()) {
			contested = append(contested, [2]uintptr{n.start, n.end()})
		}
	}
	e.occupied.reset()
	if contested == nil {
		return nil
	}
	for _, r := range contested {
		e.occupied.mark(r[0], r[1])
	}
	for _, n := range e.queue {
		if n.hasMemory() && e.occupied.any(n.start, n.end()) {
			nodes = append(nodes, n)
		}
	}
	e.occupied.reset()
	slices.SortStableFunc(nodes, func(a, b *node) int { return cmp.Compare(a.start, b.start) })
	return nodes
}

// rank decides which of several nodes at the same address contains the others, as with a struct and
// its first field. A node can contain only nodes of lower rank.
func (n *node) rank() int {
	if n.len == pointerNode {
		return 2 * n.plan.height
	}
	return 2*n.plan.height + 1
}

// merge chooses the node that contains all the overlapping nodes in group, and marks the others as
// lying within it. If no node of the group covers all of them, it creates a union. group is sorted
// by address, and its memory ends at end.
func (e *encoder) merge(group []*node, end uintptr) {
	var outer, widest *node
	for _, n := range group {
		if n.start == group[0].start && n.end() == end && (outer == nil || n.rank() > outer.rank()) {
			outer = n
		}
		if widest == nil || n.rank() > widest.rank() {
			widest = n
		}
	}
	if first := group[0]; outer == nil {
		size := end - first.start
		if widest.len == pointerNode || size%widest.plan.size != 0 || (widest.start-first.start)%widest.plan.size != 0 {
			e.failOverlap(first, widest)
		}
		outer = e.nodes.get(nodeKey{first.start, widest.plan, int(size / widest.plan.size)})
		outer.at, outer.detached = first.at, true
	}
	for _, n := range group {
		if n != outer {
			if _, ok := locate(outer, n.nodeKey); !ok {
				if n.plan.locks { // It lies in something that is not stored, so it becomes a lock of its own.
					continue
				}
				e.failOverlap(n, outer)
			}
			n.within, n.id = outer, 0
			e.notable.add(n.start)
		}
	}
}

func (e *encoder) failOverlap(n, other *node) {
	e.fail(n.home, fmt.Errorf("shares memory with %s in a way that cannot be restored, for example because the memory belongs to a skipped field or is used as two different types: store a copy, or list the field in Kind.Skip", e.pathTo(other.home)))
}

// checkContainers fails the encoding if the graph points into a node, but that outer node itself is
// not reachable. The outer node would then have no home, and would never be written. Encode calls
// checkContainers after it has found the inner nodes and scanned the graph again.
func (e *encoder) checkContainers() {
	for _, n := range e.nodes.list {
		if n.within != nil && n.within.shared && !n.within.visited {
			e.fail(n.home, errors.New("is an inner pointer (such as &v.Field or &v[i]) into a value v that the game reaches only through such inner pointers: keep a pointer to v itself in the game too"))
		}
	}
}

// A step is one element of a path into a value. It selects a struct field or, if field is nil, the
// element at index.
type step struct {
	field *field
	index int
}

// descend finds the field or array element that contains a byte offset in a value of p's type. It
// returns the step that selects this part, the part's plan, and the offset within the part.
func descend(p *plan, offset uintptr) (s step, part *plan, rest uintptr, ok bool) {
	switch {
	case p.op == opArray && p.elem.size > 0:
		return step{index: int(offset / p.elem.size)}, p.elem, offset % p.elem.size, true
	case p.op == opStruct:
		for i := range p.fields {
			if f := &p.fields[i]; f.offset <= offset && offset < f.offset+f.plan.size {
				return step{field: f}, f.plan.stored(), offset - f.offset, true
			}
		}
		for i := range p.lockFields {
			if f := &p.lockFields[i]; f.offset <= offset && offset < f.offset+f.plan.size {
				return step{field: f}, f.plan, offset - f.offset, true
			}
		}
	}
	return s, nil, 0, false
}

// locate returns the fields and indexes that lead from the node outer to the start of inner. ok is
// false if inner does not correspond to a stored part of outer.
func locate(outer *node, inner nodeKey) (steps []step, ok bool) {
	p, offset, following := outer.plan, inner.start-outer.start, 0 // following counts the array elements from the current one to the end
	if outer.len != pointerNode {
		i := int(offset / p.size)
		steps = append(steps, step{index: i})
		offset = offset % p.size
		following = outer.len - i
	}
	for p != inner.plan || offset != 0 {
		s, part, rest, ok := descend(p, offset)
		if !ok {
			return nil, false
		}
		following = 0
		if s.field == nil {
			following = p.len - s.index
		}
		steps = append(steps, s)
		p = part
		offset = rest
	}
	return steps, inner.len <= following
}
