package graph

// This file notices that players have changed places. A repair may refer to a player by position,
// as in Scores[0] or Turn, so it cannot be combined with such a move.

// An order is what a matcher has found out about that.
type order struct {
	changed       bool
	left, entered map[*object]bool // the pointer targets of matcher.from that have done so at some place
	owners        int              // how many pointer targets with names the matcher is inside of
}

func newOrder() *order { return &order{left: map[*object]bool{}, entered: map[*object]bool{}} }

// exchange records that a reference has led to was, and now leads to is. Both may be nil, and so may
// o. That alone moves nobody, as when the turn passes.
func (o *order) exchange(was, is *object) {
	if o == nil {
		return
	}
	if was != nil && was.len == pointerNode {
		o.left[was] = true
	}
	o.entered[is] = true
	o.changed = o.changed || (o.entered[was] && o.left[was]) || o.left[is]
}

// checkOrder looks for a player who has moved within a list or a map. old and items are the offsets
// of its values in m.from and m.to, which have been compared. stays reports whether an index of
// each is the same place.
func (m *matcher) checkOrder(elem *plan, old, items []int, stays func(source, k int) bool) {
	if m.order.owners > 0 && elem.op == opStruct && !elem.resource { // presumably an inventory
		return
	}
	sources := m.namesakes(elem, old, items)
	indexes := map[*object]int{}
	for k, i := range old {
		if o := m.from.pointee(elem, i); o != nil {
			if _, twice := indexes[o]; twice { // It is a list of turns, for example.
				k = nowhere
			}
			indexes[o] = k
		}
	}
	for k, j := range items {
		if mt := m.matches[m.to.pointee(elem, j)]; mt != nil && mt.keep {
			if source, ok := indexes[mt.partner]; ok && source != nowhere {
				sources[k] = source
			}
		}
	}
	for k, source := range sources {
		m.order.changed = m.order.changed || !stays(source, k)
	}
}

// pointee returns the object that the value at i points to, or nil if it is no pointer to one.
func (im *image) pointee(p *plan, i int) *object {
	if p.op == opInterface {
		p, i = im.boxed(i)
	}
	if p == nil || p.op != opPointer {
		return nil
	}
	return im.target(p, i)
}
