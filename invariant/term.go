package invariant

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// An op is the operation that derives a term from its parent term, such as selecting a field or
// taking the length.
type op uint8

const (
	opRoot op = iota
	opField
	opEach
	opLength
	opSum
	opTotal
	opKeys
	opPhase
)

var opWords = [...]string{opLength: "the length of", opSum: "the sum of", opTotal: "the total of", opKeys: "the keys of", opPhase: "the phase"}

// A term is an expression that a rule can refer to, such as `Players.*.Score` or the length of
// `Deck`. It has zero or more values in a state.
type term struct {
	termKey
	index  int
	path   string // unquoted; for a computed term, the parent's path
	scope  *term  // the innermost * that the term ranges over, or the root
	length *term  // the term for its length; nil until requested
}

type termKey struct {
	parent *term
	op     op
	name   string
}

func (t *term) String() string {
	switch {
	case t.op <= opEach:
		return "`" + t.path + "`"
	case t.op == opPhase:
		return opWords[t.op]
	}
	return opWords[t.op] + " `" + t.path + "`"
}

// single reports whether t has exactly one value in a state.
func (t *term) single() bool { return t.scope.op == opRoot }

// under reports whether t is u or is derived from u, as `Players.*.Score` is from `Players`.
func (t *term) under(u *term) bool { return t != nil && (t == u || t.parent.under(u)) }

// terms is a set of terms in which each expression occurs only once, so that its values are
// computed only once per state.
type terms struct {
	root  *term
	all   []*term
	byKey map[termKey]*term
}

func newTerms() *terms {
	root := &term{}
	root.scope = root
	return &terms{root: root, all: []*term{root}, byKey: map[termKey]*term{}}
}

func (ts *terms) of(parent *term, o op, name string) *term {
	key := termKey{parent, o, name}
	if t := ts.byKey[key]; t != nil {
		return t
	}
	t := &term{termKey: key, index: len(ts.all), path: parent.path, scope: parent.scope}
	switch o {
	case opField:
		t.path = join(t.path, segment(name))
	case opEach:
		t.path, t.scope = join(t.path, "*"), t
	case opLength:
		parent.length = t
	case opKeys:
		t.scope = t
	case opTotal:
		t.scope = ts.root
	}
	ts.all, ts.byKey[key] = append(ts.all, t), t
	return t
}

func join(path, last string) string { return strings.TrimPrefix(path+"."+last, ".") }

func segment(name string) string { return cmp.Or(escape(name, "`.*"), `""`) }

// escape escapes s like a Go string literal, and also replaces each character in special with a hex
// escape.
func escape(s, special string) string {
	s = strconv.Quote(s)
	s = s[1 : len(s)-1]
	for _, r := range special {
		s = strings.ReplaceAll(s, string(r), fmt.Sprintf(`\x%02x`, r))
	}
	return s
}

// item is one value of a term in a state, with its location.
type item struct {
	at uint64 // a hash of the indexes and keys that lead to it
	v  any
}

// A column holds the values of a term in one state.
type column struct {
	filled bool
	items  []item
	ids    []uint64       // sorted identities of the non-nil values; computed on demand
	lacks  map[string]any // an object that lacks the field
	has    bool           // some object has the field
}

// A frame is a state that is being measured. It caches the values of each term, which are computed
// when they are first needed.
type frame struct {
	cell
	doc     map[string]any
	columns []column
	before  *frame // the previous state; nil if no event produced this one
}

// A cell holds the properties of a state that a rule's condition can test: the previous phase, the
// event that produced the state, and the phase. If no event produced the state, only phase is set.
type cell struct{ from, event, phase string }

// set resets f for another state, reusing its memory.
func (f *frame) set(ts *terms, doc map[string]any, c cell) *frame {
	if f.columns == nil {
		f.columns = make([]column, len(ts.all))
	}
	for i := range f.columns {
		f.columns[i].filled = false
	}
	f.doc = doc
	f.cell = c
	f.before = nil
	return f
}

func (f *frame) items(t *term) []item { return f.column(t).items }

func (f *frame) column(t *term) *column {
	c := &f.columns[t.index]
	if !c.filled {
		f.fill(c, t)
	}
	return c
}

func (f *frame) fill(c *column, t *term) {
	*c = column{filled: true, items: c.items[:0], ids: c.ids[:0]}
	switch t.op {
	case opRoot:
		c.add(0, f.doc)
	case opPhase:
		c.add(0, f.phase)
	case opTotal:
		c.add(0, total(f.items(t.parent)))
	default:
		for _, it := range f.items(t.parent) {
			c.derive(t, it)
		}
	}
}

func (c *column) add(at uint64, v any) { c.items = append(c.items, item{at, v}) }

// derive applies the operation of t to one value of t's parent term, and appends the results to c.
// Terms that range over the same * get their values in the same order, so that they can be paired
// by index.
func (c *column) derive(t *term, of item) {
	switch t.op {
	case opField:
		object, _ := of.v.(map[string]any)
		v, ok := object[t.name]
		c.has = c.has || ok
		if !ok && object != nil {
			c.lacks = object
		}
		c.add(of.at, v)
	case opLength:
		c.add(of.at, length(of.v))
	case opSum:
		sum := 0.0
		each(of.v, func(_ key, v any) { sum += amount(v) })
		c.add(of.at, sum)
	default:
		from := len(c.items)
		each(of.v, func(k key, v any) {
			if t.op == opKeys {
				v = k.value()
			}
			c.add(k.below(of.at), v)
		})
		if !isList(of.v) {
			slices.SortFunc(c.items[from:], func(a, b item) int { return cmp.Compare(a.at, b.at) })
		}
	}
}

func (f *frame) ids(t *term) []uint64 {
	c := f.column(t)
	if len(c.ids) == 0 {
		for _, it := range c.items {
			if it.v != nil {
				c.ids = append(c.ids, identity(it.v))
			}
		}
		slices.Sort(c.ids)
	}
	return c.ids
}

func total(items []item) (sum float64) {
	for _, it := range items {
		sum += amount(it.v)
	}
	return sum
}

// name returns the name of one value of t, for a message. The argument at identifies the value.
// Each * in the path is replaced with the value's index or key, as in `Players.2.Score`.
func (f *frame) name(t *term, at uint64) string {
	if t.op == opKeys {
		return "a key of `" + t.path + "`"
	}
	one := *t
	one.path = f.path(t, at)
	return one.String()
}

func (f *frame) path(t *term, at uint64) string {
	path := t.path
	switch t.op {
	case opField:
		return join(f.path(t.parent, at), segment(t.name))
	case opLength, opSum:
		return f.path(t.parent, at)
	case opEach:
		for _, of := range f.items(t.parent) {
			each(of.v, func(k key, _ any) {
				if k.below(of.at) == at {
					path = join(f.path(t.parent, of.at), segment(fmt.Sprint(k.value())))
				}
			})
		}
	}
	return path
}

// pairs calls fn with each value of a term and the value at the same location in the previous
// state. A missing value is nil.
func (f *frame) pairs(t *term, fn func(at uint64, old, now any)) {
	old, now := f.before.items(t), f.items(t)
	for len(old) > 0 && len(now) > 0 && old[0].at == now[0].at {
		fn(now[0].at, old[0].v, now[0].v)
		old, now = old[1:], now[1:]
	}
	if len(old)+len(now) == 0 {
		return
	}
	left := make(map[uint64]any, len(old))
	for _, it := range old {
		left[it.at] = it.v
	}
	for _, it := range now {
		fn(it.at, left[it.at], it.v)
		delete(left, it.at)
	}
	for _, it := range old {
		if _, gone := left[it.at]; gone {
			fn(it.at, it.v, nil)
		}
	}
}
