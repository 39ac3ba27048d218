package invariant

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

const (
	sampleStates = 3000
	sampleBytes  = 24 << 20
	perCell      = 400
	maxPaths     = 400
	maxActors    = 10_000
	maxValues    = 64 // the size of a closed set
	maxText      = 64 // the length in bytes of a string in a closed set
)

// A sample is a subset of the states, which is searched for possible rules. Each cell (a
// combination of previous phase, event and phase) has its own quota of states, so that rare events
// are represented.
type sample struct {
	cells  map[cell][]sampled // sorted by lot, a pseudorandom key
	actors map[string]bool    // of all states seen, sampled or not
	quota  int                // states per cell
	states int
	bytes  int64
}

type sampled struct {
	frame
	machine  int
	seq, lot uint64
	bytes    int64
}

func (s *sample) add(machine int, st *state) {
	if st.actor != "" && len(s.actors) < maxActors {
		s.actors[st.actor] = true
	}
	have := s.cells[st.cell]
	lot := mix(mix(uint64(machine)) + st.head.Seq)
	i, _ := slices.BinarySearchFunc(have, lot, func(e sampled, lot uint64) int { return cmp.Compare(e.lot, lot) })
	if i >= s.quota || (s.quota == 1 && s.full()) {
		return
	}
	e := sampled{frame{cell: st.cell, doc: st.doc}, machine, st.head.Seq, lot, codec.MemoryOf(&st.doc) + 32*elements(st.doc)}
	s.cells[st.cell], s.states, s.bytes = slices.Insert(have, i, e), s.states+1, s.bytes+e.bytes
	for s.trim(st.cell); s.quota > 1 && s.full(); {
		s.quota = s.quota * 7 / 8
		for c := range s.cells {
			s.trim(c)
		}
	}
}

// elements counts the values nested in v at any depth. The count is used to estimate how much
// memory a frame for v needs.
func elements(v any) (n int64) {
	each(v, func(_ key, e any) { n += 1 + elements(e) })
	return n
}

func (s *sample) full() bool { return s.states > sampleStates || s.bytes > sampleBytes }

func (s *sample) trim(c cell) {
	if have := s.cells[c]; len(have) > s.quota {
		for _, e := range have[s.quota:] {
			s.states, s.bytes = s.states-1, s.bytes-e.bytes
		}
		s.cells[c] = slices.Delete(have, s.quota, len(have))
	}
}

// all returns the sampled states, grouped by machine.
func (s *sample) all() []sampled {
	all := slices.Concat(slices.Collect(maps.Values(s.cells))...)
	slices.SortFunc(all, func(a, b sampled) int { return cmp.Or(a.machine-b.machine, cmp.Compare(a.lot, b.lot)) })
	return all
}

// A class is the type of the values that a term has in the sampled states, such as integer, string
// or list.
type class uint8

const (
	classNone class = iota // always nil
	classWhole
	classReal
	classTime
	classText
	classBool
	classList
	classMap
	classObject
	classMixed
)

func classOf(v any) class {
	switch v.(type) {
	case int64, uint64, float64:
		if whole(amount(v)) {
			return classWhole
		}
		return classReal
	case time.Time:
		return classTime
	case string:
		return classText
	case bool:
		return classBool
	case []any, []byte:
		return classList
	case map[string]any:
		return classObject
	}
	return classMap
}

func (c class) and(d class) class {
	switch c, d = min(c, d), max(c, d); {
	case c == d, c == classNone, d == classReal:
		return d
	case c == classMap && d == classObject:
		return c
	}
	return classMixed
}

// A schema describes the structure of the sampled states: the terms that occur in them, and the
// type of each term's values.
type schema struct {
	*terms
	class   map[*term]class
	texts   map[string]bool // all strings that occur as values
	actors  map[string]bool // the players' names, as far as records reveal them
	leftOut []string        // omitted paths
}

type occurrence struct {
	machine int
	v       any
}

// node is a field path that discover has yet to visit, with the values at that path in the sampled
// states.
type node struct {
	termKey
	values []occurrence
}

// discover returns the schema of the sampled states. It visits at most maxPaths field paths,
// breadth first, so that any omitted paths are the deepest.
func discover(states []sampled, actors map[string]bool) *schema {
	s := &schema{terms: newTerms(), class: map[*term]class{}, texts: map[string]bool{}, actors: actors}
	var docs []occurrence
	for i := range states {
		docs = append(docs, occurrence{states[i].machine, states[i].doc})
		s.noteTexts(states[i].doc)
	}
	queue := s.visit(s.root, docs)
	for n := 0; len(queue) > 0; n, queue = n+1, queue[1:] {
		if next := queue[0]; n < maxPaths {
			queue = append(queue, s.visit(s.of(next.parent, next.op, next.name), next.values)...)
		} else {
			s.leftOut = append(s.leftOut, join(next.parent.path, cmp.Or(next.name, "*")))
		}
	}
	s.of(s.root, opPhase, "")
	return s
}

func (s *schema) noteTexts(v any) {
	if text, ok := v.(string); ok {
		s.texts[text] = true
	}
	each(v, func(_ key, e any) { s.noteTexts(e) })
}

// visit determines the type of the field path t from its sampled values. It adds the terms that can
// be computed from t, such as its length or sum, and returns the paths of t's fields or elements.
func (s *schema) visit(t *term, values []occurrence) (below []node) {
	class := classNone
	for _, o := range values {
		if o.v != nil {
			class = class.and(classOf(o.v))
		}
	}
	if class == classObject {
		fields := map[string][]occurrence{}
		for _, o := range values {
			each(o.v, func(k key, v any) { fields[k.text] = append(fields[k.text], occurrence{o.machine, v}) })
		}
		if !s.isMap(values, fields) {
			for _, name := range slices.Sorted(maps.Keys(fields)) {
				below = append(below, node{termKey{t, opField, name}, fields[name]})
			}
		} else {
			class, s.class[s.of(t, opKeys, "")] = classMap, classText
		}
	}
	s.class[t] = class
	switch {
	case class == classList, class == classMap:
		s.class[s.of(t, opLength, "")] = classWhole
		n := node{termKey: termKey{t, opEach, ""}}
		for _, o := range values {
			each(o.v, func(_ key, v any) { n.values = append(n.values, occurrence{o.machine, v}) })
		}
		return []node{n}
	case class == classWhole && t.op == opEach:
		s.class[s.of(t.parent, opSum, "")] = classWhole
	case class == classWhole && !t.single():
		s.class[s.of(t, opTotal, "")] = classWhole
	}
	return below
}

// isMap guesses whether the keys of objects are data, such as players or squares, rather than field
// names. A document does not distinguish maps from structs.
func (s *schema) isMap(objects []occurrence, fields map[string][]occurrence) bool {
	objects = slices.DeleteFunc(slices.Clone(objects), func(o occurrence) bool { return amount(length(o.v)) == 0 })
	types, all := map[reflect.Type]bool{}, machinesOf(objects)
	var rare, passing, named int
	for name, values := range fields {
		for _, o := range values {
			types[reflect.TypeOf(o.v)] = true
		}
		if 2*machinesOf(values) <= all {
			rare++
		}
		if len(values) < len(objects) {
			passing++
		}
		if s.texts[name] || s.actors[name] {
			named++
		}
	}
	most := func(n int) bool { return n > 1 && 2*n > len(fields) }
	delete(types, nil)
	if len(types) > 1 {
		return most(rare) && rare > maxValues
	}
	return most(rare) || most(named) || (most(passing) && passing > 8)
}

func machinesOf(values []occurrence) (n int) {
	for i, o := range values {
		if i == 0 || o.machine != values[i-1].machine {
			n++
		}
	}
	return n
}
