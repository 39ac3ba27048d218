package invariant

import "slices"

// disjointLists proposes "hold no value twice" rules for groups of lists that take their elements
// from the same set of values, such as a deck, the hands and the board. Unlike the lists that
// findPools finds, these lists may lose values, as when a card is discarded.
func (p *proposer) disjointLists() {
	var groups [][]*term
	for _, t := range p.elements() {
		if !p.holds(about(formDistinct, t), zero) {
			continue
		}
		i := slices.IndexFunc(groups, func(group []*term) bool {
			return p.holds(about(formDistinct, append(slices.Clip(group), t)...), zero) && p.competes(t, group)
		})
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], t)
	}
	for _, group := range groups {
		if len(group) > 1 {
			p.add(about(formDistinct, group...), zero)
		}
	}
}

// competes reports whether t takes its values from the same set as the terms in group. Only then is
// it significant that they never share a value. competes considers the states in which both t and
// the group have values, and requires that the two use mostly the same values across those states.
func (p *proposer) competes(t *term, group []*term) bool {
	own, others := map[uint64]bool{}, map[uint64]bool{}
	for _, e := range p.states {
		var ids []uint64
		for _, u := range group {
			ids = append(ids, e.ids(u)...)
		}
		if len(ids) == 0 || len(e.ids(t)) == 0 {
			continue
		}
		for _, id := range ids {
			others[id] = true
		}
		for _, id := range e.ids(t) {
			own[id] = true
		}
	}
	shared := 0
	for id := range own {
		if others[id] {
			shared++
		}
	}
	return 2*shared > min(len(own), len(others))
}
