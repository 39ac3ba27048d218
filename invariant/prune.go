package invariant

import (
	"cmp"
	"fmt"
	"slices"
)

// facts holds the claims that prune has kept so far. It lists them under each combination of
// previous phase, event and phase in which they apply.
type facts map[cell][]*learned

// prune returns the claims that do not follow from others, ordered by form.
func prune(claims []*learned) (kept []*learned) {
	slices.SortStableFunc(claims, func(a, b *learned) int {
		return cmp.Or(cmp.Compare(a.form, b.form), cmp.Compare(a.when.axis, b.when.axis))
	})
	claims = joinEnds(claims)
	all := facts{}
	for _, c := range claims {
		if !summed(c, kept) && !all.imply(c) {
			kept = append(kept, c)
			for _, at := range c.cells {
				all[at] = append(all[at], c)
			}
		}
	}
	// A later claim may imply an earlier one. An unconditional claim is always kept, because it
	// also covers phases and events that have not been seen yet.
	return slices.DeleteFunc(kept, func(c *learned) bool {
		if c.when.axis == always || !all.imply(c) {
			return false
		}
		for _, at := range c.cells {
			all[at] = slices.DeleteFunc(all[at], func(d *learned) bool { return d == c })
		}
		return true
	})
}

// summed reports whether c is a redundant "keep their total" claim. It is redundant if one of the
// others states what that total is, and applies in more than half as many states as c.
func summed(c *learned, others known) bool {
	return c.form == formKept && others.has(formSum, func(d *learned) bool {
		everywhere := slices.DeleteFunc(slices.Clone(others), func(e *learned) bool { return e.when.axis != always })
		return 2*d.states > c.states && (subset(c.terms, d.terms) || everywhere.addends(c) == everywhere.addends(d))
	})
}

// joinEnds merges the separate claims for a lower and an upper limit, such as "at least 0" and "at
// most 3", into one claim for the range.
func joinEnds(claims []*learned) (out []*learned) {
	for _, c := range claims {
		if n := len(out) - 1; n >= 0 && (c.form == formRange || c.form == formCount) && c.when.axis == always && out[n].sameProbe(c) {
			c.span, out = c.span.cut(out[n].span), out[:n]
		}
		out = append(out, c)
	}
	return out
}

func (c *learned) sameProbe(d *learned) bool {
	return c.form == d.form && slices.Equal(c.terms, d.terms) && slices.Equal(c.ids, d.ids) && c.factor == d.factor && c.per == d.per
}

func (f facts) imply(c *learned) bool {
	for _, at := range c.cells {
		now := known(slices.DeleteFunc(slices.Clone(f[at]), func(d *learned) bool { return d == c }))
		if (c.form < formChanged && !now.implies(c)) || (c.form >= formChanged && !now.impliesStep(c, f.inPhase(at.from))) {
			return false
		}
	}
	return true
}

// inPhase returns the claims that hold for every state in a phase.
func (f facts) inPhase(phase string) (k known) {
	seen := map[*learned]bool{}
	for at, claims := range f {
		for _, c := range claims {
			if at.phase != phase {
				break
			}
			if c.when.axis <= inPhase && c.form < formChanged && !seen[c] {
				k, seen[c] = append(k, c), true
			}
		}
	}
	return k
}

// known is a set of claims that all hold in the same states. Its methods deduce what follows from
// those claims.
type known []*learned

// A line states that a term equals factor times another term, plus offset.
type line struct{ factor, offset float64 }

func (l line) of(s span) span {
	a, b := l.factor*s.lo+l.offset, l.factor*s.hi+l.offset
	return span{min(a, b), max(a, b)}
}

// lines returns the terms that the equations in k link to t, directly or indirectly, including t
// itself. For each such term u, it gives the factor and offset for which t = factor*u + offset.
func (k known) lines(t *term) map[*term]line {
	lines := map[*term]line{t: {1, 0}}
	for n := 0; n < len(lines); {
		n = len(lines)
		for _, c := range k {
			if c.form != formEqual {
				continue
			}
			a, hasA := lines[c.terms[0]]
			if b, hasB := lines[c.terms[1]]; hasA && !hasB {
				lines[c.terms[1]] = line{a.factor * c.factor, a.offset + a.factor*c.span.lo}
			} else if hasB && !hasA {
				lines[c.terms[0]] = line{b.factor / c.factor, b.offset - b.factor*c.span.lo/c.factor}
			}
		}
	}
	return lines
}

// bounds returns the interval that contains the values of t, as far as the claims in k determine
// it.
func (k known) bounds(t *term) span {
	s := k.stated(t)
	for u, l := range k.lines(t) {
		if u.op == opSum && k.stated(u.parent.length) == zero {
			s = s.cut(l.of(zero))
		}
	}
	return s
}

// stated is like bounds, but uses only the claims about ranges, sets and equations. Unlike bounds,
// it does not deduce that the sum of an empty list is 0.
func (k known) stated(t *term) span {
	s, lines := anything, k.lines(t)
	for u, l := range lines {
		if u.op == opLength {
			s = s.cut(l.of(fromZeroOn))
		}
	}
	for _, c := range k {
		if l, ok := lines[c.terms[0]]; ok && c.form == formRange {
			s = s.cut(l.of(c.span))
		} else if ok && c.form == formSet {
			s = s.cut(l.of(span{amount(c.values[0]), amount(c.values[len(c.values)-1])}))
		}
	}
	return s
}

// size returns the bounds on the length of the innermost list that contains a term.
func (k known) size(t *term) span {
	if t.single() {
		return span{1, 1}
	}
	return k.bounds(t.scope.parent.length)
}

func (k known) has(f form, good func(*learned) bool) bool {
	return slices.ContainsFunc(k, func(d *learned) bool { return d.form == f && good(d) })
}

// among reports whether all values of a are known to be values of b.
func (k known) among(a, b *term) bool {
	reached := []*term{a}
	for i := 0; i < len(reached); i++ {
		for _, d := range k {
			if d.form != formAmong {
				continue
			}
			if d.terms[0] == reached[i] && !slices.Contains(reached, d.terms[1]) {
				reached = append(reached, d.terms[1])
			} else if d.terms[1] == reached[i] && reached[i].single() && !slices.Contains(reached, d.terms[0]) {
				reached = append(reached, d.terms[0])
			}
		}
	}
	return slices.Contains(reached, b)
}

func (k known) implies(c *learned) bool {
	t := c.terms[0]
	switch c.form {
	case formEqual:
		_, tied := k.lines(t)[c.terms[1]]
		return tied || (k.bounds(t).exact() && k.bounds(c.terms[1]).exact())
	case formAmong:
		return k.among(t, c.terms[1])
	case formSum:
		return k.has(formSum, func(d *learned) bool { return k.addends(d) == k.addends(c) }) || (len(c.terms) == 1 && k.counted(t))
	case formDistinct:
		return k.has(formDistinct, func(d *learned) bool { return subset(c.terms, d.terms) })
	case formCount:
		s := fromZeroOn
		for _, d := range k {
			if d.sameProbe(c) {
				s = s.cut(d.span)
			} else if d.form == formDistinct && subset(c.terms, d.terms) {
				s = s.cut(span{0, 1})
			}
		}
		return s.within(c.span)
	case formSet:
		numbers := classOf(c.values[0]) == classWhole
		return (numbers && (k.bounds(t).exact() || k.has(formSet, func(d *learned) bool {
			_, tied := k.lines(t)[d.terms[0]]
			return tied && len(d.ids) <= len(c.ids)
		}))) || k.has(formSet, func(d *learned) bool { return subset(d.ids, c.ids) && k.among(t, d.terms[0]) })
	}
	return k.bounds(t).within(c.span)
}

// counted reports whether the claims in k determine all values of t, apart from their order. An
// example is a list of 4 distinct numbers from 0 to 3. The sum of those values then needs no rule.
func (k known) counted(t *term) bool {
	if t.single() || !t.scope.parent.single() {
		return false
	}
	n := 0.0
	for _, d := range k {
		if alone := len(d.terms) == 1 && d.terms[0] == t; alone && d.form == formCount && d.span.exact() {
			n += d.span.lo
		} else if alone && d.form == formDistinct {
			n = k.bounds(t).hi - k.bounds(t).lo + 1
			break
		}
	}
	return k.size(t) == span{n, n}
}

// addends returns a string that identifies the terms that the claim c adds up. Two sums get the
// same string if they differ only in constant terms, or in terms that equations link to each other.
// c.per also counts as one of the terms. In "add up to 100 times the length of `Chips`", c.per is
// that length.
func (k known) addends(c *learned) string {
	var indexes []int
	for _, t := range append(slices.Clip(c.terms), c.per) {
		if t == nil || k.bounds(t).exact() || k.size(t) == zero {
			continue
		}
		first := t.index
		for u := range k.lines(t) {
			first = min(first, u.index)
		}
		indexes = append(indexes, first)
	}
	slices.Sort(indexes)
	return fmt.Sprint(indexes)
}

func (k known) impliesStep(c *learned, before known) bool {
	if c.form == formKept {
		return k.has(formKept, func(d *learned) bool { return k.addends(d) == k.addends(c) })
	}
	t := c.terms[0]
	still := func(t *term) bool {
		return k.has(formChanged, func(d *learned) bool { return d.span == zero && t.under(d.terms[0]) })
	}
	fixed := k.bounds(t).exact() && ((c.form == formDelta && c.span.exact()) || (before.bounds(t).exact() && (c.form == formDelta || t.single()))) // the term is set to a fixed value
	if fixed || still(t) || k.has(formSet, func(d *learned) bool {
		return d.terms[0] == t && len(d.ids) == 1 && d.when.axis == always && t.single()
	}) {
		return true
	}
	if k.has(formAppend, func(d *learned) bool { return t.scope.parent.under(d.terms[0]) }) && (c.form != formChanged || c.span != zero) {
		return true // existing elements do not change, and the length has its own rules
	}
	s, earlier := anything, before.lines(t)
	for u, l := range k.lines(t) {
		if earlier[u] != l {
			continue
		}
		l.offset = 0
		for _, d := range k {
			switch own, ofList := d.terms[0] == u, u.op == opLength && d.terms[0] == u.parent; {
			case own && d.form == formDelta:
				s = s.cut(l.of(d.span))
			case ofList && d.form == formAppend:
				s = s.cut(l.of(fromZeroOn))
			case ofList && d.form == formShrink:
				s = s.cut(l.of(upToZero))
			}
		}
		if still(u) {
			s = zero
		}
	}
	return c.form == formDelta && s.within(c.span)
}

// merge groups the claims that can share a sentence. Such claims differ only in their subject or in
// the value that they count. They must also have the same [topic], the category by which core rules
// are chosen.
func merge(claims []*learned) (groups [][]*learned) {
	index := map[string]int{}
	for _, c := range claims {
		rest := c.claim
		if c.form == formCount {
			rest.values, rest.span = []any{nil}, zero
		} else if !c.form.joint() {
			rest.terms = append([]*term{{}}, c.terms[1:]...)
		}
		key := fmt.Sprint(c.topic, rest.String())
		if _, ok := index[key]; !ok {
			index[key], groups = len(groups), append(groups, nil)
		}
		groups[index[key]] = append(groups[index[key]], c)
	}
	return groups
}

// ruleOf returns the Rule for a group of claims that share a sentence. The Rule's counts of
// machines and states are the lowest among the claims.
func ruleOf(group []*learned) Rule {
	var parts []*claim
	e := group[0].evidence
	for _, c := range group {
		parts = append(parts, &c.claim)
		e.machines = min(e.machines, c.machines)
		e.states = min(e.states, c.states)
		if c.nearest.before(e.nearest) {
			e.nearest = c.nearest
		}
	}
	return Rule{Text: sentence(parts), Machines: e.machines, States: e.states, Nearest: e.nearest.text}
}
