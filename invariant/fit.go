package invariant

import (
	"maps"
	"slices"
)

// The highest or lowest value seen becomes the limit of a rule only if at least one in limitShare
// machines reaches it. An extreme that few machines reach is just the record so far, and is likely
// to be exceeded.
const (
	limitShare    = 10
	narrowerShare = 2 // replaces limitShare for a limit within one phase
)

// A setting selects all states, or the states with one phase, event or previous phase.
type setting struct {
	axis axis
	name string
}

// An extent is the interval of the numbers that a probe measured across machines, in the states
// that one setting selects. It also counts the machines, and how many of them reached each end of
// the interval.
type extent struct {
	span
	machines, atLo, atHi int
}

// add extends e with s, the interval that was measured in one more machine.
func (e *extent) add(s span) {
	if e.machines == 0 || s.lo < e.lo {
		e.lo, e.atLo = s.lo, 0
	}
	if e.machines == 0 || s.hi > e.hi {
		e.hi, e.atHi = s.hi, 0
	}
	if s.lo == e.lo {
		e.atLo++
	}
	if s.hi == e.hi {
		e.atHi++
	}
	e.machines++
}

// limits returns the interval of e, but leaves an end unbounded if too few machines reached it. An
// end must be reached by one in share machines, and by at least minSupport machines.
func (e extent) limits(share int) span {
	s, least := anything, max(minSupport, (e.machines+share-1)/share)
	if e.atLo >= least {
		s.lo = e.lo
	}
	if e.atHi >= least {
		s.hi = e.hi
	}
	return s
}

// readings summarizes the measurements of a set of states. For each [candidate] (a measurement that
// may lead to a rule), it holds the interval that contains all measured numbers.
type readings struct {
	states int64
	spans  []span
}

func readingsOf[K comparable](all map[K]*readings, k K, candidates int) *readings {
	if all[k] == nil {
		all[k] = &readings{spans: slices.Repeat([]span{nothing}, candidates)}
	}
	return all[k]
}

func (r *readings) add(more *readings) {
	r.states += more.states
	for i, s := range more.spans {
		r.spans[i] = r.spans[i].union(s)
	}
}

// A fitter collects the measurements of all candidates from many machines. It then derives the
// claims that fit those measurements, with their limits and conditions.
type fitter struct {
	candidates []*candidate
	cells      map[cell]*readings
	extents    map[setting][]extent
	states     map[setting]int64
	names      [fromPhase + 1][]string
	claims     []*learned
}

// learned is a claim that Learn has derived, together with the results of testing it. It becomes a
// rule if it passes the test and does not follow from other claims.
type learned struct {
	claim
	cells []cell // the cells in which the claim applies
	topic topic
	evidence
}

// add adds the measurements of one machine to the totals.
func (f *fitter) add(machine map[cell]*readings) {
	n, settings := len(f.candidates), map[setting]*readings{}
	for c, r := range machine {
		readingsOf(f.cells, c, n).add(r)
		for a := always; a <= fromPhase; a++ {
			if name, ok := c.on(a); ok {
				readingsOf(settings, setting{a, name}, n).add(r)
			}
		}
	}
	for s, r := range settings {
		if f.extents[s] == nil {
			f.extents[s], f.names[s.axis] = make([]extent, n), append(f.names[s.axis], s.name)
			slices.Sort(f.names[s.axis])
		}
		f.states[s] += r.states
		extents := f.extents[s]
		for i, seen := range r.spans {
			if !seen.empty() {
				extents[i].add(seen)
			}
		}
	}
}

func (f *fitter) fit(ts *terms) []*learned {
	for i, c := range f.candidates {
		switch c.form {
		case formRange, formCount:
			f.ranges(i)
		case formChanged:
			f.changes(i)
		case formAppend, formShrink:
			f.oneWay(i, upToZero)
		case formKept:
			if yes, no := f.split(i, withEvent, zero); len(yes) > 0 {
				f.claim(i, except(withEvent, no), zero)
			}
		case formDelta:
			if e := f.extents[setting{}][i]; e.exact() && e.lo != 0 {
				f.claim(i, condition{}, e.span)
			}
			f.oneWay(i, fromZeroOn)
			f.oneWay(i, upToZero)
			f.grouped(i, withEvent, func(_ string, e extent) (span, bool) { return e.span, e.exact() && e.lo != 0 })
		default:
			if yes, no := f.split(i, inPhase, c.want); len(no) == 0 {
				f.claim(i, condition{}, c.want)
			} else if slices.ContainsFunc(c.phases, func(phase string) bool { return slices.Contains(yes, phase) }) {
				f.claim(i, condition{axis: inPhase, names: yes}, c.want)
			}
		}
	}
	f.successors(ts.of(ts.root, opPhase, ""))
	return f.claims
}

func (f *fitter) claim(i int, when condition, s span) {
	l := &learned{claim: claim{f.candidates[i].probe, when, s}}
	for c, r := range f.cells {
		if when.covers(c) && (!r.spans[i].empty() || l.form == formDistinct) {
			l.cells = append(l.cells, c)
		}
	}
	if s != anything && f.extents[setting{}][i].machines >= minSupport {
		f.claims = append(f.claims, l)
	}
}

// split divides the names of the phases, events or previous phases (whichever the axis selects)
// into two lists. A name is in no if candidate i measured a number outside s in any state with that
// name. Otherwise the name is in yes, provided that the candidate was measured in such states of at
// least minSupport machines.
func (f *fitter) split(i int, a axis, s span) (yes, no []string) {
	for _, name := range f.names[a] {
		if e := f.extents[setting{a, name}][i]; e.machines > 0 && !e.within(s) {
			no = append(no, name)
		} else if e.machines >= minSupport {
			yes = append(yes, name)
		}
	}
	return yes, no
}

// grouped adds conditional claims for candidate i. For each phase or event on the axis, spanOf
// returns the interval to claim, or false for none. Phases or events with the same interval share
// one claim, as in "in 'turn' or 'scoring', ...".
func (f *fitter) grouped(i int, a axis, spanOf func(string, extent) (span, bool)) {
	var order []span
	groups := map[span][]string{}
	for _, name := range f.names[a] {
		e := f.extents[setting{a, name}][i]
		if s, ok := spanOf(name, e); ok && e.machines >= minSupport {
			groups[s] = append(groups[s], name)
			if len(groups[s]) == 1 {
				order = append(order, s)
			}
		}
	}
	for _, s := range order {
		f.claim(i, condition{axis: a, names: groups[s]}, s)
	}
}

func (f *fitter) ranges(i int) {
	c := f.candidates[i]
	everywhere := f.extents[setting{}][i]
	all := everywhere.limits(limitShare)
	if c.form == formCount && !all.exact() && all.hi >= float64(c.most) {
		all.hi = inf
	}
	nontrivial := func(s span) span { // a lower bound of 0 on a length or count is trivial
		if (c.form == formCount || c.terms[0].op == opLength) && s.lo == 0 && s.hi > 0 {
			s.lo = -inf
		}
		return s
	}
	f.claim(i, condition{}, span{nontrivial(all).lo, inf}) // each end is confirmed or dropped separately
	f.claim(i, condition{}, span{-inf, all.hi})
	if c.form == formCount {
		f.grouped(i, inPhase, func(_ string, e extent) (span, bool) { return e.span, e.exact() && e.lo > 0 && !everywhere.exact() })
		return
	}
	f.grouped(i, inPhase, func(_ string, e extent) (span, bool) {
		s := e.limits(narrowerShare).cut(all)
		return nontrivial(s), s != all
	})
	f.grouped(i, withEvent, func(event string, e extent) (span, bool) { return e.span, e.exact() && f.sets(i, event) })
}

// sets reports whether a rule such as "with 'dealt', `Seat` is 0" is worth stating for candidate i.
// That is the case if the event changes the candidate's term, and the term's value is not already
// constant in the resulting phase.
func (f *fitter) sets(i int, event string) bool {
	delta := slices.IndexFunc(f.candidates, func(c *candidate) bool { return c.form == formDelta && c.terms[0] == f.candidates[i].terms[0] })
	for c, r := range f.cells {
		if delta >= 0 && c.event == event && !r.spans[delta].within(zero) && !f.extents[setting{inPhase, c.phase}][i].exact() {
			return true
		}
	}
	return false
}

func except(a axis, names []string) condition {
	if len(names) == 0 {
		return condition{}
	}
	return condition{a, names, true}
}

func (f *fitter) changes(i int) {
	for _, a := range []axis{withEvent, fromPhase} {
		if yes, no := f.split(i, a, zero); len(yes) > 0 && (a == withEvent || len(no) > 0) {
			f.claim(i, except(a, no), zero)
		}
	}
	if one := (span{1, 1}); !f.candidates[i].terms[0].single() {
		f.grouped(i, withEvent, func(_ string, e extent) (span, bool) { return one, e.span == one })
	}
}

// oneWay adds a claim that the term of candidate i changes in only one direction, such as "never
// falls". The events that change it in the other direction are listed as exceptions. The claim is
// added only if those events are less frequent than the events that change it in the claimed
// direction.
func (f *fitter) oneWay(i int, way span) {
	yes, no := f.split(i, withEvent, way)
	var lead int64
	for _, name := range yes {
		if s := (setting{withEvent, name}); f.extents[s][i].span != zero {
			lead += f.states[s]
		}
	}
	for _, name := range no {
		lead -= f.states[setting{withEvent, name}]
	}
	if lead > 0 {
		f.claim(i, except(withEvent, no), way)
	}
}

// successors adds a claim for each phase, which lists the phases that were seen to follow it. t is
// the term for the phase.
func (f *fitter) successors(t *term) {
	if len(f.names[inPhase]) < 2 {
		return
	}
	for _, from := range f.names[fromPhase] {
		l := &learned{claim: claim{when: condition{axis: fromPhase, names: []string{from}}}}
		next := map[string]bool{}
		for c := range f.cells {
			if l.when.covers(c) {
				next[c.phase], l.cells = true, append(l.cells, c)
			}
		}
		var values []any
		for _, name := range slices.Sorted(maps.Keys(next)) {
			values = append(values, name)
		}
		l.probe, f.claims = about(formSet, t).with(values...), append(f.claims, l)
	}
}
