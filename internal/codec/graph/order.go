package graph

// This file notices that players have changed places in a list or a map. A repair may refer to a
// player by position, as in Scores[0] or Turn, so it cannot be combined with such a move.

// An order is what a matcher has found out about that.
type order struct {
	changed bool
	players int // how many pointer targets with names the matcher is inside of
}

// enterPlayer makes checkOrder ignore lists until leave is called. What a player or an account
// holds, such as an inventory, is no list of the game's players.
func (o *order) enterPlayer() (leave func()) {
	o.players++
	return func() { o.players-- }
}

// checkOrder looks for a player who has moved. old and items are the offsets of a list's values in
// m.from and m.to, which have been compared. stays reports whether an index of each is the same place.
func (m *matcher) checkOrder(elem *plan, old, items []int, stays func(source, k int) bool) {
	if m.order.players > 0 {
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
