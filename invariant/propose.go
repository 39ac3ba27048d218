package invariant

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

const (
	maxCandidates = 5000
	maxAddends    = 5
	maxSubsets    = 200_000 // subsets that one search for sums tries
	maxSums       = 32      // sums that one search returns
)

// candidate is a measurement that may lead to a rule, judging by the sampled states. Learn then
// takes the measurement in all states.
type candidate struct {
	probe
	want   span     // for forms whose span is determined by the sample
	phases []string // phases in which the sample shows that it is not trivial; empty means all states
	most   int      // for formCount: the largest number of values in a state
}

// proposer searches the sampled states for candidates, the measurements that may lead to rules.
type proposer struct {
	*schema
	found  []*candidate
	byText map[string]*candidate
	pools  [][]*term // groups of terms whose values only move within the group
	scales []*term   // numbers that totals may scale with
	full   bool

	states []*sampled // the states being examined
	phases []string   // their phase; empty when examining all states
}

func propose(s *schema, states []sampled) *proposer {
	p := &proposer{schema: s, byText: map[string]*candidate{}}
	var all []*sampled
	byPhase := map[string][]*sampled{}
	for i := range states {
		e := &states[i]
		e.set(s.terms, e.doc, e.cell)
		all, byPhase[e.phase] = append(all, e), append(byPhase[e.phase], e)
	}
	p.states = all
	for _, t := range s.all {
		if t.op == opField && t.single() && p.each(func(f *frame) bool { v := f.items(t)[0].v; return v == f.phase || (v == nil && f.phase == "") }) {
			delete(s.class, t) // this field is the phase, which has its own rules
		}
		p.plain(t)
	}
	p.findScales()
	p.disjointLists()
	for _, phase := range slices.Sorted(maps.Keys(byPhase)) {
		p.states, p.phases = byPhase[phase], []string{phase}
		p.findPools()
	}
	p.states, p.phases = all, nil
	p.findPools()
	p.counts()
	p.relations()
	for _, phase := range slices.Sorted(maps.Keys(byPhase)) {
		p.states, p.phases = byPhase[phase], []string{phase}
		p.relations()
	}
	p.states, p.phases = midGame(all), nil
	p.keptTotals()
	return p
}

func (p *proposer) each(good func(*frame) bool) bool {
	return !slices.ContainsFunc(p.states, func(e *sampled) bool { return !good(&e.frame) })
}

func (p *proposer) add(pr probe, want span) *candidate {
	text := (&claim{probe: pr, span: want}).String()
	c := p.byText[text]
	if c == nil {
		c = &candidate{probe: pr, want: want}
		p.full = len(p.found) == maxCandidates
		if !p.full {
			p.found, p.byText[text] = append(p.found, c), c
		}
	}
	c.phases = append(c.phases, p.phases...)
	return c
}

// holds reports whether the numbers that pr measures are within want in all of p.states. It returns
// false if there was nothing to measure in any state.
func (p *proposer) holds(pr probe, want span) bool {
	seen := nothing
	return p.each(func(f *frame) bool { seen = seen.union(pr.measure(f).span); return seen.within(want) }) && !seen.empty()
}

// try adds pr as a candidate if its measurements are within want in all of p.states, and reports
// whether they are.
func (p *proposer) try(pr probe, want span) bool {
	if !p.holds(pr, want) {
		return false
	}
	p.add(pr, want)
	return true
}

func about(f form, terms ...*term) probe { return probe{form: f, terms: terms} }

// plain adds the candidates that involve only the term t, such as its range and how it changes.
// Unlike relations between terms, these need no search.
func (p *proposer) plain(t *term) {
	class, ok := p.class[t]
	if !ok || t.op > opLength {
		return
	}
	if class == classWhole || class == classReal {
		p.add(about(formRange, t), anything)
	}
	shifts := t.op == opEach && p.class[t.parent] == classList && p.varies(t.parent.length) // elements shift, so an index does not identify one
	if class >= classWhole && class <= classTime && !shifts {
		p.add(about(formDelta, t), anything)
	}
	container := class == classList || class == classMap
	if container && p.class[p.byKey[termKey{t, opEach, ""}]] == classObject && !p.varies(t.length) {
		return // rules about the fields of its elements are more precise
	}
	if container || (t.op == opField && class != classObject) {
		p.add(about(formChanged, t), anything)
	}
	if container {
		p.add(about(formShrink, t), upToZero)
	}
	if class == classList {
		p.add(about(formAppend, t), upToZero)
	}
}

func (p *proposer) those(good func(*term, class) bool) (out []*term) {
	for _, t := range p.all {
		if good(t, p.class[t]) {
			out = append(out, t)
		}
	}
	return out
}

// takes reports whether t has at least n different values across p.states.
func (p *proposer) takes(t *term, n int) bool {
	seen := map[uint64]bool{}
	return !p.each(func(f *frame) bool {
		for _, id := range f.ids(t) {
			seen[id] = true
		}
		return len(seen) < n
	})
}

func (p *proposer) varies(t *term) bool { return p.takes(t, 2) }

func (p *proposer) relations() {
	explained := p.sums()
	p.equations(p.those(func(t *term, c class) bool {
		return c == classWhole && !slices.Contains(explained, t) && p.takes(t, 3) // any two points are on a line
	}))
	texts := p.those(func(t *term, c class) bool { return c == classText && p.varies(t) })
	for _, a := range texts {
		for _, b := range texts {
			if a != b && (a.single() || !b.single()) && p.try(about(formAmong, a, b), zero) {
				break
			}
		}
	}
	for _, t := range p.those(func(t *term, c class) bool {
		return (t.op <= opEach || t.op == opKeys) && (c == classWhole || c == classText || c == classBool)
	}) {
		p.set(t)
		if !t.single() && t.op != opKeys && p.class[t] != classBool {
			p.try(about(formDistinct, t), zero)
		}
	}
}

// values returns the distinct values of the terms in p.states, sorted, if they appear to be a fixed
// set such as the four suits. It returns nil if there are too many values, if one is so rare that
// there are probably others, or if one is a player's name.
func (p *proposer) values(terms ...*term) (out []any) {
	type seen struct{ machines, last int }
	all := map[uint64]seen{}
	for _, e := range p.states {
		for _, t := range terms {
			for _, it := range e.items(t) {
				if text, _ := it.v.(string); len(text) > maxText || p.actors[text] || len(all) > maxValues {
					return nil
				}
				id := identity(it.v)
				if s, ok := all[id]; it.v != nil && (!ok || s.last != e.machine) {
					all[id] = (seen{s.machines + 1, e.machine})
					if !ok {
						out = append(out, it.v)
					}
				}
			}
		}
	}
	if slices.ContainsFunc(out, func(v any) bool { return all[identity(v)].machines < minSupport }) {
		return nil
	}
	slices.SortFunc(out, func(a, b any) int {
		return cmp.Or(cmp.Compare(amount(a), amount(b)), cmp.Compare(literal(a), literal(b)))
	})
	return out
}

func (p *proposer) set(t *term) {
	values := p.values(t)
	switch n := len(values); {
	case n == 0, p.class[t] == classBool && n == 2:
	case p.class[t] == classWhole && amount(values[n-1])-amount(values[0]) < float64(2*n): // a range is almost as precise
	default:
		p.add(about(formSet, t).with(values...), zero)
	}
}

// equations proposes linear equations between pairs of the numeric terms. It relates each term to
// at most one earlier term, because its other equations follow from that one. It prefers an
// equation with a positive factor, and then the one with the smallest offset.
func (p *proposer) equations(numbers []*term) {
	computed := func(t *term) bool { return t.op == opTotal || t.op == opSum }
	for i, a := range numbers {
		var found []claim
		for _, b := range numbers[:i] {
			if (computed(a) && computed(b)) || (a.under(b.parent) && b.op != opField) || (b.under(a.parent) && a.op != opField) {
				continue // sums of equal things, or a list and its own elements
			}
			c, ok := p.equation(a, b)
			if !ok {
				c, ok = p.equation(b, a)
			}
			if ok {
				found = append(found, c)
				if c.proportional() {
					break
				}
			}
		}
		if len(found) > 0 {
			best := slices.MinFunc(found, func(c, d claim) int {
				return cmp.Or(cmp.Compare(unless(c.factor > 0), unless(d.factor > 0)), cmp.Compare(math.Abs(c.span.lo), math.Abs(d.span.lo)))
			})
			p.add(best.probe, best.span)
		}
	}
}

// proportional reports whether an equation has a positive factor and no offset.
func (c *claim) proportional() bool { return c.factor > 0 && c.span == zero }

// equation looks for an equation a = factor*b + offset, with an integer factor. It computes the
// factor and offset from the first two different values of b, and reports whether the equation
// holds in all of p.states.
func (p *proposer) equation(a, b *term) (claim, bool) {
	if !pairable(a, b) {
		return claim{}, false
	}
	x0, y0 := math.NaN(), 0.0
	for _, e := range p.states {
		for i, it := range e.items(a) {
			other := e.beside(b, i).v
			switch x, y := amount(other), amount(it.v); {
			case other == nil || it.v == nil || x == x0:
			case math.IsNaN(x0):
				x0, y0 = x, y
			default:
				k := (y - y0) / (x - x0)
				isSum := k == -1 && a.single()
				c := claim{probe: probe{form: formEqual, terms: []*term{a, b}, factor: k}, span: span{y0 - k*x0, y0 - k*x0}}
				return c, whole(k) && k != 0 && !isSum && p.holds(c.probe, c.span)
			}
		}
	}
	return claim{}, false
}

// elements returns the terms for list and map elements that could be cards or pieces: integers,
// strings and objects.
func (p *proposer) elements() []*term {
	return p.those(func(t *term, c class) bool {
		return t.op == opEach && (c == classWhole || c == classText || c == classObject)
	})
}

// findPools finds pools, and adds them to p.pools. A pool is a group of lists that together always
// hold the same elements, such as a deck and the hands: elements only move from one list to
// another.
func (p *proposer) findPools() {
	for _, pool := range p.conserved(p.elements(), func(f *frame, t *term) (sum uint64) {
		for _, id := range f.ids(t) {
			sum += id
		}
		return sum
	}) {
		if len(pool) > 1 {
			p.pools = append(p.pools, pool)
			p.try(about(formDistinct, pool...), zero)
		}
	}
}

func (p *proposer) pooled(t *term) bool {
	return slices.ContainsFunc(p.pools, func(pool []*term) bool { return slices.Contains(pool, t) })
}

// conserved returns the minimal sets of terms whose weights add up to the same total in all of
// p.states. The function weight returns the number to add for one term in one state.
//
// To search quickly, conserved gives each term a fingerprint: a random linear combination of the
// differences between the term's weight in each state and in the first state. If a set has a
// constant total, its fingerprints add up to 0.
func (p *proposer) conserved(terms []*term, weight func(*frame, *term) uint64) (sets [][]*term) {
	var moving []*term
	var prints []uint64
	byPrint := map[uint64][]int{}
	for _, t := range terms {
		sum, first := uint64(0), weight(&p.states[0].frame, t)
		for _, e := range p.states {
			sum += mix(e.lot) * (weight(&e.frame, t) - first)
		}
		if sum == 0 {
			sets = append(sets, []*term{t})
			continue
		}
		byPrint[sum] = append(byPrint[sum], len(moving))
		moving, prints = append(moving, t), append(prints, sum)
	}
	limit, tries := len(sets)+maxSums, 0
	var search func(set []*term, from, more int, sum uint64)
	search = func(set []*term, from, more int, sum uint64) {
		for i := from; more > 1 && i < len(moving) && tries < maxSubsets; i++ {
			tries++
			search(append(set, moving[i]), i+1, more-1, sum+prints[i])
		}
		for _, i := range byPrint[-sum] {
			if more > 1 || i < from || len(sets) == limit {
				continue
			}
			all := append(slices.Clone(set), moving[i])
			if !slices.ContainsFunc(sets, func(smaller []*term) bool { return subset(smaller, all) }) {
				sets = append(sets, all)
			}
		}
	}
	for size := 2; size <= maxAddends; size++ {
		search(make([]*term, 0, size), 0, size, 0)
	}
	return sets
}

func subset[T comparable](part, all []T) bool {
	return !slices.ContainsFunc(part, func(v T) bool { return !slices.Contains(all, v) })
}

// counts adds candidates that count how often each value occurs, for rules such as "hold 4 of
// 'ace'". It counts across all lists of a pool (see findPools), and separately in each list that
// belongs to no pool.
func (p *proposer) counts() {
	var groups [][]*term
	for _, pool := range p.pools {
		if !slices.ContainsFunc(p.pools, func(other []*term) bool { return len(other) > len(pool) && subset(pool, other) }) {
			groups = append(groups, pool)
		}
	}
	for _, t := range p.those(func(t *term, _ class) bool { return t.op == opEach && !p.pooled(t) }) {
		groups = append(groups, []*term{t})
	}
	for _, group := range groups {
		p.count(group)
		for _, field := range p.those(func(t *term, c class) bool {
			return t.op == opField && t.parent == group[0] && (len(group) > 1 || c == classText)
		}) {
			var fields []*term
			for _, t := range group {
				fields = append(fields, p.byKey[termKey{t, opField, field.name}])
			}
			p.count(fields)
		}
	}
}

func (p *proposer) count(group []*term) {
	if slices.ContainsFunc(group, func(t *term) bool { return p.class[t] != classWhole && p.class[t] != classText }) {
		return
	}
	most := 0
	for _, e := range p.states {
		n := 0
		for _, t := range group {
			n += len(e.items(t))
		}
		most = max(most, n)
	}
	for _, v := range p.values(group...) {
		p.add(about(formCount, group...).with(v), anything).most = most
	}
}
