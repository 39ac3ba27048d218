package graph

import (
	"bytes"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file decides which objects of a graph in use Restore updates in place. It compares the
// graph's own document with the one to restore.
//
// An object may be written only if it is known to be the same in both. Otherwise a pointer that a
// connection holds would lead to another player, or a table that all games share would be
// overwritten. An object is the same if
//
//  1. it is a resource with the same ID;
//  2. it had the same address when the document was stored, and has the same names;
//  3. it is in the same place, and differs only by Past.Assigned or by a redaction; or
//  4. it is a struct with names in the same place, and differs only behind its references.

// A verdict says how two values differ. It is 0 if the one may be updated to the other.
type verdict uint8

const (
	inValue     verdict = 1 << iota // in the value's own memory
	behind                          // behind one of its references
	unexplained                     // in a way that no assignment or redaction accounts for

	different = inValue | unexplained
)

// A match is what a matcher has found for an object of the new document.
type match struct {
	partner *object // its counterpart in the graph's own document
	owns    bool    // the layout shows that it had the partner's memory
	visited bool
	verdict verdict
	keep    bool  // the partner is updated in place
	sources []int // for each element of a slice, the partner's that is the same, or nowhere
}

type matcher struct {
	from, to  *image
	matches   map[*object]*match // by object of to
	taken     map[*object]bool   // the objects of from that are partners
	same      map[int]bool       // the offsets in to of the values that are the same as before
	assigned  map[int]bool       // offsets in to; see Past
	redacted  bool
	labels    map[string]bool // of the structs in from, if redacted is set
	rewinding bool            // to is the document that the graph had before an unsaved move
	depth     int
}

// maxMatchDepth limits the recursion through references. Deeper objects are compared later.
const maxMatchDepth = 200

// run compares the documents. origins holds the partners that the layout has revealed.
func (m *matcher) run(origins map[*object]*object) {
	if m.redacted && m.labels == nil { // A first run collects the labels.
		m.labels = map[string]bool{}
		m.run(origins)
	}
	m.matches, m.taken, m.same = map[*object]*match{}, map[*object]bool{m.from.objects[0]: true}, map[int]bool{}
	for id, o := range m.to.objects {
		if o.hasLastingID() {
			m.matches[o] = new(match)
			m.pair(o, m.from.objects[id])
		}
	}
	for _, o := range m.from.objects {
		m.taken[o] = m.taken[o] || o.hasLastingID()
	}
	for _, o := range m.to.filled {
		if m.matches[o] == nil && m.pair(o, origins[o]) {
			m.matches[o].owns = true
		}
	}
	for id, o := range m.to.objects {
		if id != 0 && m.matches[o] == nil {
			m.pair(o, m.from.objects[id])
		}
	}
	m.value(m.to.Codec.root, 0, 0)
	for _, o := range m.to.filled {
		if m.matches[o] != nil {
			m.visit(o)
		}
	}
}

// pair makes old the partner of o, if it is available and has the right type.
func (m *matcher) pair(o, old *object) bool {
	if old == nil || m.taken[old] || spotOf(old.nodeKey, 0) != spotOf(o.nodeKey, 0) {
		return false
	}
	m.matches[o], m.taken[old] = &match{partner: old}, true
	return true
}

// value compares the value at i in m.from with the one at j in m.to.
func (m *matcher) value(p *plan, i, j int) (v verdict) {
	if m.redacted && m.assigned[j] { // The redaction does not explain what has been assigned.
		m.redacted = false
		defer func() { m.redacted = true }()
	}
	switch {
	case i == nowhere:
		v = different
	case p.op == opOptional || p.op == opConverted:
		return m.value(p.elem, i, j)
	case p.op == opSlice || p.op == opMap || p.op == opPointer:
		v = m.reference(p, i, j)
	case p.op == opInterface:
		v = m.dynamic(i, j)
	case p.op < opStruct || p.packed || m.from.b[i] == codec.Nil || m.to.b[j] == codec.Nil:
		v = m.scalar(i, j)
	case p.op == opStruct:
		v = m.fields(p, i, j)
	case p.op == opArray:
		v, _ = m.elements(p.elem, i, j, false)
	default:
		v = m.entries(p, i, j)
	}
	if v != 0 && m.assigned[j] {
		if v &^= unexplained; m.isPlain(p, i, j) {
			v = 0
		}
	}
	if v == 0 {
		m.same[j] = true
	}
	return v
}

// isPlain reports whether assigning a value leaves the struct around it the same player.
func (m *matcher) isPlain(p *plan, i, j int) bool {
	for range maxDepth {
		switch p.op {
		case opArray, opPointer:
			p = p.elem
		case opInterface:
			return codec.ClassOf(m.to.b[j]) != codec.Map && (i == nowhere || codec.ClassOf(m.from.b[i]) != codec.Map)
		default:
			return p.op != opStruct
		}
	}
	return false
}

func (m *matcher) scalar(i, j int) verdict {
	if m.redacted || m.assigned[j] && codec.ClassOf(m.to.b[j]) == codec.Binary || bytes.Equal(m.from.bytes(i), m.to.bytes(j)) {
		return 0
	}
	return different
}

func (m *matcher) dynamic(i, j int) verdict {
	was, i := m.from.boxed(i)
	p, j := m.to.boxed(j)
	switch {
	case p != was && !(m.redacted && m.to.b[j] == codec.Nil):
		return different
	case p == nil:
		return m.scalar(i, j)
	}
	return m.value(p, i, j)
}

func (m *matcher) fields(p *plan, i, j int) (v verdict) {
	if m.redacted {
		was, label := m.from.label(p, i), m.to.label(p, j)
		if m.labels[was] = true; label != "" && label != was && m.labels[label] { // The player has moved.
			m.redacted = false
			defer func() { m.redacted = true }()
		}
	}
	old := m.from.fieldOffsets(p, i)
	for k, at := range m.to.fieldOffsets(p, j) {
		if at != nowhere {
			v |= m.value(p.fields[k].plan, old[k], at)
		} else if !m.rewinding { // Otherwise the type has gained the field since.
			v |= different
		}
	}
	return v
}

func (m *matcher) reference(p *plan, i, j int) verdict {
	old, o := m.from.target(p, i), m.to.target(p, j)
	switch {
	case o == nil:
		if bytes.Equal(m.from.bytes(i), m.to.bytes(j)) || m.redacted && m.to.b[j] == codec.Nil {
			return 0
		}
	case o == m.to.objects[0]:
		if old == m.from.objects[0] {
			return 0
		}
	case m.matches[o] != nil || m.pair(o, old):
		if m.depth < maxMatchDepth {
			m.visit(o)
		}
		if old != nil && m.matches[o].partner == old {
			return m.matches[o].verdict
		}
	}
	return behind | unexplained
}

// visit compares an object with its partner, unless that has been done or is under way.
func (m *matcher) visit(o *object) {
	mt := m.matches[o]
	if mt.visited || mt.partner == nil {
		return
	}
	mt.visited = true
	m.depth++
	defer func() { m.depth-- }()
	i, j, v := mt.partner.offset, o.offset, verdict(0)
	if m.redacted && m.assigned[j] { // See value.
		m.redacted = false
		defer func() { m.redacted = true }()
	}
	switch {
	case o.len == pointerNode:
		v = m.value(o.plan, i, j)
		if mt.keep = v == 0 || o.hasLastingID(); !mt.keep {
			names := m.to.names(o.plan, j)
			mt.keep = (mt.owns || names != "" && v&inValue == 0) && names == m.from.names(o.plan, i)
		}
	case o.len == convertedNode:
		v = m.value(o.plan.elem, i, j)
		mt.keep = v == 0
	case o.len == mapNode:
		v = m.entries(o.plan, i, j)
		mt.keep = v == 0 || mt.owns
	case codec.ClassOf(m.to.b[j]) != codec.Array || codec.ClassOf(m.from.b[i]) != codec.Array: // bytes
		v = m.scalar(i, j)
		mt.keep = v == 0 && o.len == mt.partner.len || mt.owns
	default:
		v, mt.sources = m.elements(o.plan, i, j, o.plan.op == opStruct)
		mt.keep = v == 0 && o.len == mt.partner.len || mt.owns && m.inOrder(o.plan, i, j)
	}
	if m.assigned[j] {
		v &^= unexplained
	}
	// A player is still the same after something in a list of theirs has been assigned.
	if isList := o.len >= 0 || o.len == mapNode; !mt.keep && (!isList || v&unexplained != 0) {
		mt.verdict = behind | v&unexplained
	}
}

// inOrder reports whether a pointer to an element of the slice at i would still lead to the same
// player if the slice were overwritten with the one at j.
func (m *matcher) inOrder(elem *plan, i, j int) bool {
	if elem.op != opStruct {
		return true
	}
	old, items := m.from.items(i), m.to.items(j)
	for k := range min(len(old), len(items)) {
		label := m.to.label(elem, items[k])
		if label != m.from.label(elem, old[k]) || label == "" && len(old) < len(items) && !m.same[items[k]] {
			return false
		}
	}
	return true
}

// elements compares two lists; see match.sources for the second result. If movable is set, an
// element may have been at another index.
func (m *matcher) elements(elem *plan, i, j int, movable bool) (v verdict, sources []int) {
	if elem.op < opStruct && bytes.Equal(m.from.bytes(i), m.to.bytes(j)) {
		return 0, nil
	}
	old, items := m.from.items(i), m.to.items(j)
	named := m.namesakes(elem, old, items)
	redacted := m.redacted
	if len(old) > len(items) {
		v = different
	}
	sources, m.redacted = make([]int, len(items)), redacted && len(old) == len(items)
	for k, item := range items {
		source, known := named[k]
		if known && source != k && movable {
			v |= different
		} else {
			source, known = k, known && source == k
		}
		was := nowhere
		if source < len(old) {
			was = old[source]
		}
		v |= m.value(elem, was, item)
		if known {
			m.same[item] = true
		}
		if sources[k] = nowhere; m.same[item] && was != nowhere {
			sources[k] = source
		}
	}
	if m.redacted = redacted; redacted {
		v &^= unexplained
	}
	return v, sources
}

// namesakes returns, for the indexes of items, the index in old of the value with the same label,
// if no other value in either list has that label. That identifies a struct without an address of
// its own across an unsaved move, but is not trusted any further.
func (m *matcher) namesakes(elem *plan, old, items []int) map[int]int {
	if !m.rewinding || !elem.resource && elem.op != opInterface {
		return nil
	}
	index := func(im *image, offsets []int) map[string]int {
		indexes := map[string]int{"": nowhere}
		for k, i := range offsets {
			label := im.label(elem, i)
			if _, twice := indexes[label]; twice {
				k = nowhere
			}
			indexes[label] = k
		}
		return indexes
	}
	before, named := index(m.from, old), map[int]int{}
	for label, k := range index(m.to, items) {
		if source, ok := before[label]; ok && source != nowhere && k != nowhere {
			named[k] = source
		}
	}
	return named
}

// entries compares two maps of the type p.
func (m *matcher) entries(p *plan, i, j int) (v verdict) {
	oldKeys, old := m.from.pairs(i)
	keys, values := m.to.pairs(j)
	indexes, named := map[string]int{}, m.namesakes(p.elem, old, values)
	for k, key := range oldKeys {
		indexes[m.from.keyText(key)] = k
	}
	var nameless [][2]int // the offsets of the changed values that only their keys identify
	for k, value := range values {
		text := m.to.keyText(keys[k])
		source, found := indexes[text]
		if !found {
			v |= m.value(p.elem, nowhere, value)
			continue
		}
		delete(indexes, text)
		if p.key.refs {
			v |= m.value(p.key, oldKeys[source], keys[k])
		}
		v |= m.value(p.elem, old[source], value)
		if namesake, ok := named[k]; ok && namesake == source {
			m.same[value] = true
		} else if m.rewinding && !m.same[value] && p.key.op == opString && m.to.label(p.elem, value) == "" && m.from.label(p.elem, old[source]) == "" {
			nameless = append(nameless, [2]int{old[source], value})
		}
	}
	m.trustKeys(nameless)
	if len(indexes) > 0 {
		v |= different
	}
	if m.redacted {
		v &^= unexplained
	}
	return v
}

// trustKeys takes pairs of offsets in m.from and m.to, of values without names that have the same
// key. The key presumably is their name, unless they have changed places with other such values.
func (m *matcher) trustKeys(pairs [][2]int) {
	from, to := map[string]bool{}, map[string]bool{}
	for _, p := range pairs {
		from[string(m.from.bytes(p[0]))], to[string(m.to.bytes(p[1]))] = true, true
	}
	for _, p := range pairs {
		was, is := m.from.bytes(p[0]), m.to.bytes(p[1])
		m.same[p[1]] = bytes.Equal(was, is) || !to[string(was)] || !from[string(is)]
	}
}
