package invariant

import (
	"fmt"
	"math"
	"slices"
)

// A form is the type of a rule, such as an equation or a range. It determines what a probe measures
// in a state, as listed below. Claims are pruned and listed in the order of their forms.
type form uint8

const (
	formEqual    form = iota // the first term minus a multiple of the second
	formAmong                // 1 for a value that the second term lacks
	formSum                  // the total of all terms minus a multiple of per
	formDistinct             // the number of duplicates among the values of all terms
	formCount                // the number of occurrences of one value in all terms
	formSet                  // 1 for a value that is not listed
	formRange                // the values themselves
	formChanged              // the number of changed values; this and later forms need a previous state
	formAppend               // 1 if a list's existing elements changed, -1 if it grew at the end
	formShrink               // 1 if a list gained an element, -1 if it only lost some
	formDelta                // the differences from the previous state
	formKept                 // the change in the total of all terms
)

// A span is the closed interval from lo to hi.
type span struct{ lo, hi float64 }

var (
	inf        = math.Inf(1)
	anything   = span{-inf, inf}
	nothing    = span{inf, -inf}
	zero       = span{}
	upToZero   = span{-inf, 0}
	fromZeroOn = span{0, inf}
)

func (s span) empty() bool        { return s.lo > s.hi }
func (s span) exact() bool        { return s.lo == s.hi }
func (s span) within(t span) bool { return s.lo >= t.lo && s.hi <= t.hi }
func (s span) union(t span) span  { return span{min(s.lo, t.lo), max(s.hi, t.hi)} }
func (s span) cut(t span) span    { return span{max(s.lo, t.lo), min(s.hi, t.hi)} }

// A probe is a measurement that turns a state into numbers, such as the sum of `Pot` and `Chips.*`.
// Learn finds the interval that contains those numbers in all states. Checking a rule means testing
// that the numbers are within that interval.
type probe struct {
	form   form
	terms  []*term
	per    *term   // the single number that a formSum scales with, or nil
	factor float64 // multiplies per, or the second term of a formEqual
	values []any   // the set for formSet, or the single value for formCount
	ids    []uint64
}

func (p probe) with(values ...any) probe {
	p.values, p.ids = values, nil
	for _, v := range values {
		p.ids = append(p.ids, identity(v))
	}
	return p
}

// A reading is the result of measuring one state: the interval that contains the measured numbers.
// It is empty if there was nothing to measure. The probe's first [term], such as `Players.*.Score`,
// may have several values in the state. loAt and hiAt identify the ones that gave the lowest and
// the highest number; see item.at.
type reading struct {
	span
	loAt, hiAt uint64
}

func (r *reading) see(at uint64, x float64) {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		*r = reading{anything, at, at}
	}
	if x < r.lo {
		r.lo, r.loAt = x, at
	}
	if x > r.hi {
		r.hi, r.hiAt = x, at
	}
}

func unless(good bool) float64 {
	if good {
		return 0
	}
	return 1
}

func (p *probe) measure(f *frame) reading {
	r := reading{span: nothing}
	switch p.form {
	case formRange, formSet, formAmong, formEqual:
		for i, it := range f.items(p.terms[0]) {
			if it.v != nil {
				p.measureItem(&r, f, i, it)
			}
		}
	case formSum:
		sum := p.sum(f)
		if p.per != nil {
			sum -= p.factor * total(f.items(p.per))
		}
		r.see(0, sum)
	case formCount:
		r.see(0, float64(p.count(f, p.ids[0])))
	case formDistinct:
		ids := make([]uint64, 0, 64)
		for _, t := range p.terms {
			ids = append(ids, f.ids(t)...)
		}
		slices.Sort(ids)
		if len(ids) > 1 {
			r.see(0, float64(len(ids)-len(slices.Compact(ids))))
		}
	case formKept:
		if f.before != nil {
			r.see(0, p.sum(f)-p.sum(f.before))
		}
	default:
		if f.before != nil {
			p.measureStep(&r, f)
		}
	}
	return r
}

func (p *probe) sum(f *frame) (sum float64) {
	for _, t := range p.terms {
		sum += total(f.items(t))
	}
	return sum
}

func (p *probe) measureItem(r *reading, f *frame, i int, it item) {
	switch p.form {
	case formRange:
		r.see(it.at, amount(it.v))
	case formSet:
		r.see(it.at, unless(slices.Contains(p.ids, identity(it.v))))
	case formAmong:
		_, ok := slices.BinarySearch(f.ids(p.terms[1]), identity(it.v))
		r.see(it.at, unless(ok))
	case formEqual:
		if other := f.beside(p.terms[1], i); other.v != nil {
			r.see(it.at, amount(it.v)-p.factor*amount(other.v))
		}
	}
}

// beside returns the value of t that pairs with value i of another [term]. For example, if t is
// `Players.*.Chips` and the other term is `Players.*.Bet`, it returns the Chips of the player who
// has Bet number i. Both terms must range over the same *. If t has only one value, beside returns
// that value for every i.
func (f *frame) beside(t *term, i int) item {
	if t.single() {
		i = 0
	}
	return f.items(t)[i]
}

func (p *probe) count(f *frame, id uint64) (n int) {
	for _, t := range p.terms {
		ids := f.ids(t)
		for i, _ := slices.BinarySearch(ids, id); i < len(ids) && ids[i] == id; i++ {
			n++
		}
	}
	return n
}

func (p *probe) measureStep(r *reading, f *frame) {
	changed, where := 0, uint64(0)
	f.pairs(p.terms[0], func(at uint64, old, now any) {
		switch {
		case p.form == formDelta:
			if old != nil && now != nil {
				r.see(at, amount(now)-amount(old))
			}
		case p.form == formChanged:
			if !same(old, now) {
				changed, where = changed+1, at
			}
		case same(old, now):
			r.see(at, 0)
		case p.form == formAppend && begins(now, old), p.form == formShrink && contains(old, now):
			r.see(at, -1)
		default:
			r.see(at, 1)
		}
	})
	if p.form == formChanged {
		r.see(where, float64(changed))
	}
}

func same(a, b any) bool {
	switch a := a.(type) {
	case int64:
		if b, ok := b.(int64); ok {
			return a == b
		}
	case string:
		return a == b
	case []any:
		if b, ok := b.([]any); ok {
			return slices.EqualFunc(a, b, same)
		}
	}
	return identity(a) == identity(b)
}

// begins reports whether the list or map v contains every element of start, each at the same index
// or key as in start.
func begins(v, start any) bool {
	return includes(v, start, func(k key, e any) uint64 { return k.below(mix(identity(e))) })
}

// contains reports whether the list or map v contains every element of part, in any order.
func contains(v, part any) bool {
	return includes(v, part, func(_ key, e any) uint64 { return identity(e) })
}

func includes(v, part any, id func(key, any) uint64) bool {
	left, all := map[uint64]int{}, true
	each(v, func(k key, e any) { left[id(k, e)]++ })
	each(part, func(k key, e any) {
		i := id(k, e)
		left[i]--
		all = all && left[i] >= 0
	})
	return all
}

// An axis is the property of a state that a rule's condition tests: the phase, the event that
// produced the state, or the previous phase.
type axis uint8

const (
	always axis = iota
	inPhase
	withEvent
	fromPhase
)

var axisWords = [...]string{inPhase: "in", withEvent: "with", fromPhase: "coming from"}

// on returns the phase, event or previous phase of c, whichever the axis selects. ok is false for
// the last two if no event produced the state.
func (c cell) on(a axis) (name string, ok bool) {
	return [...]string{"", c.phase, c.event, c.from}[a], a <= inPhase || c.event != ""
}

type condition struct {
	axis   axis
	names  []string
	except bool
}

func (w *condition) covers(c cell) bool {
	name, ok := c.on(w.axis)
	return w.axis == always || (ok && slices.Contains(w.names, name) != w.except)
}

// A claim is the internal form of a rule. It states that the numbers that a probe measures stay
// within an interval, in every state that meets a condition. A rule is one claim, or several claims
// that share a sentence.
type claim struct {
	probe
	when condition
	span span
}

// miss returns how far the measured numbers in r lie outside the interval that c allows. The result
// is 0 if they just reach a limit, and negative if they are strictly inside.
func (c *claim) miss(r reading) float64 {
	if r.span == anything {
		return inf
	}
	return max(c.span.lo-r.lo, r.hi-c.span.hi)
}

// found describes the values in a state that are farthest from satisfying the claim.
func (c *claim) found(f *frame, r reading) string {
	t, at := c.terms[0], r.hiAt
	if c.span.lo-r.lo > r.hi-c.span.hi {
		at = r.loAt
	}
	is := func(t *term) string { return f.name(t, at) + " is " + brief(f.valueAt(t, at)) }
	switch {
	case c.form == formRange, c.form == formSet, c.form == formAmong:
		return is(t)
	case c.form == formEqual:
		return is(t) + " and " + is(c.terms[1])
	case c.form == formSum && r.span == anything:
		return "not all of them are numbers"
	case c.per != nil:
		return "the sum is " + literal(c.sum(f)) + " and " + is(c.per)
	case c.form == formSum:
		return "the sum is " + literal(r.hi)
	case c.form == formKept:
		return fmt.Sprintf("%s takes the total from %s to %s", literal(f.event), literal(c.sum(f.before)), literal(c.sum(f)))
	case c.form == formCount:
		return fmt.Sprintf("the count of %s is %s", brief(c.values[0]), literal(r.hi))
	case c.form == formDistinct:
		return c.repeated(f)
	case c.form == formChanged && c.span != zero:
		return fmt.Sprintf("%s changes it in %s places", literal(f.event), literal(r.hi))
	}
	return fmt.Sprintf("%s takes %s from %s to %s", literal(f.event), f.name(t, at), brief(f.before.valueAt(t, at)), brief(f.valueAt(t, at)))
}

func (p *probe) repeated(f *frame) string {
	for _, t := range p.terms {
		for _, it := range f.items(t) {
			if n := p.count(f, identity(it.v)); n > 1 {
				return fmt.Sprintf("the count of %s is %d", brief(it.v), n)
			}
		}
	}
	return "all values differ"
}

func (f *frame) valueAt(t *term, at uint64) any {
	for _, it := range f.items(t) {
		if it.at == at || t.single() {
			return it.v
		}
	}
	return nil
}
