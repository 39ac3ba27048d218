package graph

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file recognizes a player in two documents by the fields that presumably say who they are.
// The values of those fields are the player's names. Names that two players have identify neither.

// nameFields are the names of those fields, in lower case.
var nameFields = []string{"account", "accountid", "displayname", "email", "id", "login", "name", "nick", "nickname", "occupant",
	"player", "playerid", "playername", "secret", "token", "uid", "user", "userid", "username"}

func isNameField(goName string) bool { return slices.Contains(nameFields, strings.ToLower(goName)) }

// names returns the names of the value at i in im, or "" if all are zero. The names of a nested
// struct count if it has skipped fields, or if the outer one has no names. A field that the type
// has gained since m.to was stored does not count.
func (m *matcher) names(im *image, p *plan, i int) string {
	return im.collect(p, i, func(f *field) bool { return f.names && !m.to.lacks[f] })
}

// label is like names, but falls back on all strings. It tells players apart, but identifies none.
func (m *matcher) label(im *image, p *plan, i int) string {
	if names := m.names(im, p, i); names != "" {
		return names
	}
	return im.collect(p, i, func(f *field) bool { return f.plan.op == opString && !m.to.lacks[f] })
}

func (im *image) collect(p *plan, i int, counts func(*field) bool) string {
	if p != nil && i != nowhere && p.op == opInterface {
		p, i = im.boxed(i)
	}
	var own, embedded, nested, seats strings.Builder
	switch {
	case p == nil || i == nowhere:
	case p.op == opArray && !p.packed:
		for k, item := range im.items(i) {
			if text := im.collect(p.elem, item, counts); text != "" {
				own.Write(codec.AppendString(codec.AppendInt(nil, int64(k)), text))
			}
		}
	case p.op == opStruct:
		for k, at := range im.fieldOffsets(p, i) {
			switch f := &p.fields[k]; {
			case at == nowhere:
			case counts(f) && !f.plan.refs && !f.plan.resource:
				if b := im.bytes(at); len(b) > 1 || (b[0] != 0 && b[0] != 0xa0) { // 0 and ""
					own.Write(f.key)
					own.Write(b)
				}
			case f.plan.resource:
				seats.WriteString(im.collect(f.plan, at, counts))
			case f.embedded:
				embedded.WriteString(im.collect(f.plan, at, counts))
			default:
				nested.WriteString(im.collect(f.plan, at, counts))
			}
		}
	}
	switch {
	case own.Len() > 0:
		return own.String() + seats.String()
	case embedded.Len() > 0:
		return embedded.String() + nested.String() + seats.String()
	case nested.Len() > 0:
		return borrowed + nested.String() + seats.String()
	}
	return seats.String()
}

// borrowed marks the names that come from a nested struct. No encoding starts with that byte.
const borrowed = "\xc1"

// mayMove reports whether a value with these names may have had another place.
// An assignment moves nobody, but may exchange two names. Borrowed names may be a card's, which
// passes from one player to another.
func (m *matcher) mayMove(names string) bool {
	return len(m.assigned) == 0 && !strings.HasPrefix(names, borrowed)
}

// redactionMoves reports whether a redaction has given the struct at j another player's label, or
// its label to another player. Several players may get the same new label, such as "erased".
func (m *matcher) redactionMoves(p *plan, i, j int) bool {
	was, is := m.label(m.from, p, i), m.label(m.to, p, j)
	if was == is {
		return false
	}
	m.lost[was], m.gained[is] = was != "", is != ""
	return m.lost[is] || (is != "" && m.gained[was])
}

// A bearer stands for the pointer targets that have one type and the same names.
type bearer struct {
	plan  *plan
	names string
}

// A roster holds the pointer targets with names in one document. Its value is nil if several have
// the same names.
type roster map[bearer]*object

func (m *matcher) rosterOf(im *image) roster {
	r := roster{}
	for _, o := range im.filled {
		if o.len != pointerNode {
			continue
		}
		if b := (bearer{o.plan, m.names(im, o.plan, o.offset)}); b.names != "" {
			if _, twice := r[b]; twice {
				o = nil
			}
			r[b] = o
		}
	}
	return r
}

// namesake returns the pointer target in m.from that has the same names as o, unless another one in
// either document has them too. names are the names of o.
func (m *matcher) namesake(o *object, names string) *object {
	if names == "" {
		return nil
	}
	if m.fromRoster == nil {
		m.fromRoster, m.toRoster = m.rosterOf(m.from), m.rosterOf(m.to)
	}
	if b := (bearer{o.plan, names}); m.toRoster[b] == o {
		return m.fromRoster[b]
	}
	return nil
}

// namesakes is like namesake, for values without an address of their own. old and items are the
// offsets of a list's values in m.from and m.to. For an index of items, the result has the index in
// old of the value with the same names, unless another one in either list has them too.
func (m *matcher) namesakes(elem *plan, old, items []int) map[int]int {
	index := func(im *image, offsets []int) map[string]int {
		indexes := map[string]int{"": nowhere}
		for k, i := range offsets {
			names := m.names(im, elem, i)
			if _, twice := indexes[names]; twice {
				k = nowhere
			}
			indexes[names] = k
		}
		return indexes
	}
	before, named := index(m.from, old), map[int]int{}
	for names, k := range index(m.to, items) {
		if source, ok := before[names]; ok && source != nowhere && k != nowhere {
			named[k] = source
		}
	}
	return named
}

// namedSeats is like namesakes, but only for values that may hold a connection.
func (m *matcher) namedSeats(elem *plan, old, items []int) map[int]int {
	if !elem.resource && elem.op != opInterface {
		return nil
	}
	return m.namesakes(elem, old, items)
}

// vouchForFields adds to m.same the seats that are fields of the struct p, such as White and Black,
// and have kept their names. old and now are the offsets of its fields in m.from and m.to.
func (m *matcher) vouchForFields(p *plan, old, now []int) {
	for k, f := range p.fields {
		if f.plan.personal == nil || now[k] == nowhere || m.same[now[k]] {
			continue
		}
		before, after := slices.Clone(old), slices.Clone(now)
		for other := range p.fields {
			if p.fields[other].plan != f.plan {
				before[other], after[other] = nowhere, nowhere
			}
		}
		if source, ok := m.namesakes(f.plan, before, after)[k]; ok && source == k {
			m.same[now[k]] = true
		}
	}
}
