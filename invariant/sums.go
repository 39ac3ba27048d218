package invariant

import (
	"cmp"
	"slices"
)

// maxScales limits the number of terms that findScales selects, because each one needs its own
// search for sums.
const maxScales = 6

// findScales sets p.scales to the numeric terms of which a sum may be a multiple, such as the
// number of players in "add up to 100 times the length of `Chips`". Such a term differs between
// states, but has few values within one machine. Among equally good terms, lengths are preferred.
func (p *proposer) findScales() {
	p.scales = p.those(func(t *term, c class) bool {
		return c == classWhole && t.single() && t.op <= opLength && p.varies(t)
	})
	values := map[*term]int{}
	for _, t := range p.scales {
		seen := map[[2]float64]bool{}
		for _, e := range p.states {
			seen[[2]float64{float64(e.machine), total(e.items(t))}] = true
		}
		values[t] = len(seen)
	}
	slices.SortStableFunc(p.scales, func(a, b *term) int { return cmp.Or(values[a]-values[b], cmp.Compare(b.op, a.op)) })
	p.scales = p.scales[:min(len(p.scales), maxScales)]
}

// addends returns the numeric terms that may be part of a sum.
func (p *proposer) addends() []*term {
	return p.those(func(t *term, c class) bool {
		return c == classWhole && t.op <= opLength && !p.pooled(t.scope) && p.varies(t)
	})
}

// sums proposes rules for numeric terms whose total is constant, or is a multiple of one of
// p.scales.
//
// The values of a single term, such as `Chips.*`, may add up to such a multiple. For each term
// whose values do, sums returns the term for its total, such as the sum of `Chips`. The caller
// leaves these totals out of equations. An equation about such a total would only restate the rule,
// or relate the total to something else that happens to depend on the same scale.
func (p *proposer) sums() (explained []*term) {
	numbers := p.addends()
	for _, terms := range p.conserved(numbers, wholeTotal) {
		sum := about(formSum, terms...)
		p.try(sum, sum.measure(&p.states[0].frame).span)
	}
	var found [][]*term
	for _, per := range p.scales {
		for _, sum := range p.multiples(numbers, per) {
			if slices.ContainsFunc(found, func(terms []*term) bool { return subset(terms, sum.terms) }) || !p.try(sum, zero) {
				continue
			}
			found = append(found, sum.terms)
			if len(sum.terms) == 1 {
				explained = append(explained, p.totalOf(sum.terms[0]))
			}
		}
	}
	return explained
}

func wholeTotal(f *frame, t *term) uint64 { return uint64(int64(total(f.items(t)))) }

// multiples returns a probe for each set of terms in numbers whose total appears to be a positive
// integer multiple of the term per.
func (p *proposer) multiples(numbers []*term, per *term) (sums []probe) {
	// A ratio is evident only from two different nonzero values of per.
	var base *frame
	if p.each(func(f *frame) bool {
		n := wholeTotal(f, per)
		if base == nil && n != 0 {
			base = f
		}
		return n == 0 || n == wholeTotal(base, per)
	}) {
		return nil
	}
	// Cross-multiplying with the base state turns a constant ratio into a constant sum.
	for _, terms := range p.conserved(numbers, func(f *frame, t *term) uint64 {
		return wholeTotal(f, t)*wholeTotal(base, per) - wholeTotal(base, t)*wholeTotal(f, per)
	}) {
		sum := probe{form: formSum, terms: terms, per: per}
		sum.factor = sum.sum(base) / total(base.items(per))
		isEquation := len(terms) == 1 && terms[0].single()
		if whole(sum.factor) && sum.factor > 0 && !isEquation {
			sums = append(sums, sum)
		}
	}
	return sums
}

// totalOf returns the term for the total of all values of t, or nil if the schema contains none.
func (p *proposer) totalOf(t *term) *term {
	if t.op == opEach && t.parent.single() {
		return p.byKey[termKey{t.parent, opSum, ""}]
	}
	return p.byKey[termKey{t, opTotal, ""}]
}

// midGame returns the states in the middle half of each history, after players have joined and
// before they leave.
func midGame(states []*sampled) []*sampled {
	last := map[int]uint64{}
	for _, e := range states {
		last[e.machine] = max(last[e.machine], e.seq)
	}
	return slices.DeleteFunc(slices.Clone(states), func(e *sampled) bool {
		return 4*e.seq <= last[e.machine] || 4*e.seq > 3*last[e.machine]
	})
}

// keptTotals finds numbers whose total is constant within each machine, such as chips when the
// buy-in differs between tables.
func (p *proposer) keptTotals() {
	if len(p.states) == 0 {
		return
	}
	first := map[*frame]*frame{} // the first frame of the same machine
	for i, e := range p.states {
		first[&e.frame] = &e.frame
		if i > 0 && p.states[i-1].machine == e.machine {
			first[&e.frame] = first[&p.states[i-1].frame]
		}
	}
	for _, terms := range p.conserved(p.addends(), func(f *frame, t *term) uint64 {
		return wholeTotal(f, t) - wholeTotal(first[f], t)
	}) {
		if len(terms) > 1 {
			p.add(about(formKept, terms...), zero)
		}
	}
}
