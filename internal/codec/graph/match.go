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
//  3. it is in the same place, and differs only by Past.Assigned or by a redaction;
//  4. it is a pointer target with the same names, which no other one has (see names.go); or
//  5. it is a slice of structs in the same place, in which each player keeps their index.
//
// A slice of numbers or strings is the same only if it is unchanged, because games often share one.

// A verdict says how two values differ. It is 0 if the one may be updated to the other, and
// remains the same player.
type verdict uint8

const (
	changed     verdict = 1 << iota // its memory must be written, or something behind it replaced
	unexplained                     // no assignment or redaction accounts for that
	// altered means that something without names is updated in place behind its references. That
	// may now be another player's hand, so a seat without names loses its connection.
	altered

	different = changed | unexplained
)

// A match is what a matcher has found for an object of the new document.
type match struct {
	partner *object // its counterpart in the graph's own document
	byID    bool    // it is a resource, whose ID says which memory it has
	owns    bool    // the layout shows that it had the partner's memory
	visited bool
	verdict verdict
	keep    bool  // the partner is updated in place
	sources []int // for each element of a slice, the partner's that is the same, or nowhere
}

type matcher struct {
	from, to   *image
	assigned   map[int]bool // offsets in to; see Past
	redacted   bool
	unnumbered map[*plan]bool // the types of resources that were stored without IDs; see image.unnumbered

	// These are the results.
	matches   map[*object]*match // by object of to
	same      map[int]bool       // the offsets in to of the values that are the same as before
	steady    map[int]bool       // the offsets in to of the atomic values and sync.Maps that are unchanged
	ambiguous *plan              // of a struct that is replaced only because its names are not unique
	order     *order             // nil unless it is wanted

	taken                map[*object]bool // the objects of from that are partners
	lost, gained         map[string]bool  // the labels that a redaction has changed
	fromRoster, toRoster roster           // nil until they are needed
	depth                int
}

// maxMatchDepth limits the recursion through references. Deeper objects are compared later.
const maxMatchDepth = 200

// run compares the documents. origins holds the partners that the layout has revealed.
func (m *matcher) run(origins map[*object]*object) {
	if m.redacted && m.lost == nil { // A first run collects the labels.
		m.lost, m.gained = map[string]bool{}, map[string]bool{}
		m.run(origins)
	}
	m.matches, m.taken = make(map[*object]*match, len(m.to.filled)), make(map[*object]bool, len(m.from.filled))
	m.same = map[int]bool{}
	m.steady = map[int]bool{}
	m.ambiguous = nil
	m.taken[m.from.objects[0]] = true
	m.pairResources()
	for _, o := range m.to.filled {
		if m.matches[o] == nil && m.pair(o, origins[o]) {
			m.matches[o].owns = true
		}
	}
	for _, o := range m.to.filled {
		if m.matches[o] != nil || o.len != pointerNode {
			continue
		}
		if names := m.names(m.to, o.plan, o.offset); m.mayMove(names) {
			m.pair(o, m.namesake(o, names))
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

// pairResources pairs the resources by their IDs. One that is in only one document gets no partner,
// unless the IDs of its type are new.
func (m *matcher) pairResources() {
	for id, o := range m.to.objects {
		if o.hasLastingID() && (m.from.objects[id] != nil || !m.unnumbered[o.plan]) {
			m.matches[o] = new(match)
			m.pair(o, m.from.objects[id])
			m.matches[o].byID = true
		}
	}
	for _, o := range m.from.objects {
		m.taken[o] = m.taken[o] || (o.hasLastingID() && !m.unnumbered[o.plan])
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
	case p.op == opAtomic:
		v, m.steady[j] = m.scalar(i, j), m.identical(i, j)
	case p.op < opStruct || p.packed || m.from.b[i] == codec.Nil || m.to.b[j] == codec.Nil:
		v = m.scalar(i, j)
	case p.op == opStruct:
		v = m.fields(p, i, j)
	case p.op == opArray:
		v, _ = m.elements(p.elem, i, j, false)
	default:
		v = m.entries(p, i, j)
		if p.op == opSyncMap {
			m.steady[j] = v == 0 && m.identical(i, j) && !m.to.hasReferenceKey(j)
		}
	}
	if v != 0 && m.assigned[j] {
		v &^= unexplained
		if m.isPlain(p, i, j) {
			v = 0
		}
	}
	if v == 0 && p.op >= opStruct { // The decoder asks about a simpler value only in a map.
		m.same[j] = true
	}
	return v
}

// identical reports whether the values at i in m.from and at j in m.to have the same encoding.
func (m *matcher) identical(i, j int) bool { return bytes.Equal(m.from.bytes(i), m.to.bytes(j)) }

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
	if m.redacted || (m.assigned[j] && codec.ClassOf(m.to.b[j]) == codec.Binary) || m.identical(i, j) {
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
	if m.redacted && m.redactionMoves(p, i, j) {
		m.redacted = false
		defer func() { m.redacted = true }()
	}
	old, now := m.from.fieldOffsets(p, i), m.to.fieldOffsets(p, j)
	for k, at := range now {
		if at != nowhere {
			v |= m.value(p.fields[k].plan, old[k], at)
		} else if !m.redacted && old[k] != nowhere && !m.from.isZero(old[k]) { // The type has gained the field since.
			v |= different
		}
	}
	if v != 0 && p.resource {
		m.vouchForFields(p, old, now)
	}
	return v
}

func (m *matcher) reference(p *plan, i, j int) verdict {
	old, o := m.from.target(p, i), m.to.target(p, j)
	switch {
	case o == nil:
		if m.identical(i, j) || (m.redacted && m.to.b[j] == codec.Nil) {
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
		m.order.exchange(m.matches[o].partner, old)
	}
	return different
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
	i := mt.partner.offset
	j := o.offset
	v := verdict(0)
	if m.redacted && m.assigned[j] { // See value.
		m.redacted = false
		defer func() { m.redacted = true }()
	}
	switch {
	case o.len == pointerNode:
		m.visitTarget(o, mt)
		return
	case o.len == convertedNode:
		v = m.value(o.plan.elem, i, j)
		mt.keep = v&changed == 0
	case o.len == mapNode:
		v = m.entries(o.plan, i, j)
		mt.keep = v&changed == 0 || mt.owns
	case codec.ClassOf(m.to.b[j]) != codec.Array || codec.ClassOf(m.from.b[i]) != codec.Array: // bytes
		v = m.scalar(i, j)
		mt.keep = m.identical(i, j)
	default:
		v, mt.sources = m.elements(o.plan, i, j, o.plan.op == opStruct)
		if isScalars(o.plan) {
			mt.keep = v == 0 && m.identical(i, j)
		} else {
			mt.keep = (v&changed == 0 && o.len == mt.partner.len) || (mt.owns && m.inOrder(o.plan, i, j)) || m.hasSamePlayers(o.plan, i, j)
		}
	}
	if m.assigned[j] {
		v &^= unexplained
	}
	// A player is still the same after something in a list of theirs has been assigned.
	if mt.keep || (o.len != convertedNode && v&unexplained == 0) {
		mt.verdict = v.inPlace()
	} else {
		mt.verdict = changed | v
	}
}

// inPlace returns the verdict for a reference to a value without names that is updated in place.
func (v verdict) inPlace() verdict {
	if v&(unexplained|altered) != 0 {
		return altered
	}
	return 0
}

// visitTarget is the part of visit for a pointer target.
func (m *matcher) visitTarget(o *object, mt *match) {
	i, j := mt.partner.offset, o.offset
	if m.order != nil && m.names(m.to, o.plan, j) != "" {
		m.order.owners++
		defer func() { m.order.owners-- }()
	}
	v := m.value(o.plan, i, j)
	mt.keep = v&changed == 0 || mt.byID
	if v == 0 {
		return
	}
	names := m.names(m.to, o.plan, j)
	if !mt.keep && names == m.names(m.from, o.plan, i) {
		mt.keep = mt.owns || m.namesake(o, names) == mt.partner
		if names != "" && !mt.keep {
			m.ambiguous = o.plan
		}
	}
	switch {
	case !mt.keep:
		mt.verdict = v
	case names == "":
		mt.verdict = v.inPlace()
	}
}

// isScalars reports whether a value consists of numbers or strings, in arrays and slices.
func isScalars(p *plan) bool {
	for range maxDepth {
		if p.op != opArray && p.op != opSlice {
			break
		}
		p = p.elem
	}
	return p.op < opStruct && p.op != opAtomic && p.op != opOnce
}

// inOrder reports whether a pointer to an element of the slice at i would still lead to the same
// player if the slice were overwritten with the one at j, which has had the same memory.
func (m *matcher) inOrder(elem *plan, i, j int) bool {
	if elem.op != opStruct {
		return true
	}
	old, items := m.from.items(i), m.to.items(j)
	for k := range min(len(old), len(items)) {
		if m.identical(old[k], items[k]) && m.same[items[k]] {
			continue
		}
		label := m.label(m.to, elem, items[k])
		if label != m.label(m.from, elem, old[k]) || (label == "" && len(old) < len(items) && !m.same[items[k]]) {
			return false
		}
	}
	return true
}

// hasSamePlayers is like inOrder, but goes by names, so the slice may have had other memory. A
// player may take or leave a free seat.
func (m *matcher) hasSamePlayers(elem *plan, i, j int) bool {
	if elem.op != opStruct {
		return false
	}
	old, items := m.from.items(i), m.to.items(j)
	named, ambiguous := m.namesakes(elem, old, items), false
	for k, source := range named {
		if source != k {
			return false
		}
	}
	for k := range min(len(old), len(items)) {
		if _, known := named[k]; known || m.same[items[k]] {
			continue
		}
		switch was, is := m.names(m.from, elem, old[k]), m.names(m.to, elem, items[k]); {
		case (was == "") != (is == ""): // The seat is free on one side.
		case was == is:
			ambiguous = ambiguous || is != "" || len(named) > 0 // Otherwise the slice need not hold players.
		default:
			return false
		}
	}
	if ambiguous {
		m.ambiguous = elem
	}
	return len(named) > 0 && !ambiguous
}

// elements compares two lists; see match.sources for the second result. If movable is set, an
// element may have been at another index.
func (m *matcher) elements(elem *plan, i, j int, movable bool) (v verdict, sources []int) {
	if elem.op < opStruct && elem.op != opAtomic && m.identical(i, j) {
		return 0, nil
	}
	old, items := m.from.items(i), m.to.items(j)
	named := m.namedSeats(elem, old, items)
	redacted := m.redacted
	if len(old) > len(items) {
		v = different
	}
	sources, m.redacted = make([]int, len(items)), redacted && len(old) == len(items)
	for k, item := range items {
		source, known := named[k]
		if known && source != k && movable && m.mayMove(m.names(m.to, elem, item)) {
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
		sources[k] = nowhere
		if m.same[item] && was != nowhere {
			sources[k] = source
		}
	}
	if v != 0 && m.order != nil {
		m.checkOrder(elem, old, items, func(source, k int) bool { return source == k })
	}
	m.redacted = redacted
	if redacted {
		v &^= unexplained
	}
	return v, sources
}

// entries compares two maps of the type p.
func (m *matcher) entries(p *plan, i, j int) (v verdict) {
	oldKeys, old := m.from.pairs(i)
	keys, values := m.to.pairs(j)
	indexes, named := make(map[string]int, len(oldKeys)), m.namedSeats(p.elem, old, values)
	for k, key := range oldKeys {
		indexes[m.from.keyText(key)] = k
	}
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
		entry := m.value(p.elem, old[source], value)
		v |= entry
		if namesake, ok := named[k]; entry == 0 || (ok && namesake == source) {
			m.same[value] = true
		}
	}
	if len(indexes) > 0 {
		v |= different
	}
	if v != 0 && m.order != nil {
		m.checkOrder(p.elem, old, values, func(source, k int) bool { return m.from.keyText(oldKeys[source]) == m.to.keyText(keys[k]) })
	}
	if m.redacted {
		v &^= unexplained
	}
	return v
}
