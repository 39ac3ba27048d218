package edit

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// This file makes many assignments with one call of Type.Normalize, which reads the entire state.
//
// A batch consists of consecutive assignments of which none affects where another one leads. It is
// accepted only if it has stored what was given, and has changed nothing else. Otherwise it is
// halved, so that every error and every special case is left to a single assignment. The state is
// thus read again for each assignment that depends on an earlier one, or that replaces a pointer in
// a game of package keep.

// nextBatch locates the first assignments in doc, and returns those that form a batch.
func nextBatch(doc document, all []*editor) ([]*editor, error) {
	doc.resized = map[int]int{}
	var taken claims
	for i, e := range all {
		if err := e.locate(doc); err != nil {
			if i == 0 {
				return nil, err
			}
			return all[:i], nil // It may depend on an earlier assignment.
		}
		if !e.isLocal() || !taken.add(e.place) || !doc.resize(e.place, e.readings[0]) {
			return all[:max(1, i)], nil
		}
	}
	return all, nil
}

// isLocal reports whether the assignment can affect only paths that end inside its own value.
func (e *editor) isLocal() bool {
	if (e.Old == nil && e.value == nil) || strings.HasPrefix(e.steps[len(e.steps)-1].Name, "$") {
		return false
	}
	for _, key := range []string{patch.IDKey, refKey} {
		if e.Graph && (bytes.Contains(e.Old, []byte(key)) || bytes.Contains(e.value, []byte(key))) {
			return false
		}
	}
	return true
}

// resize records that v is about to be put at p. It reports false if that would change a list's
// length other than at its end, or in both directions.
func (d document) resize(p place, v []byte) bool {
	if d.class(p.parent) != codec.Array || (p.start < p.end && v != nil) {
		return true
	}
	n, _ := d.header(p.parent)
	by := d.resized[p.parent]
	if v == nil {
		d.resized[p.parent]--
		return by <= 0 && p.index == n+by-1
	}
	d.resized[p.parent]++
	return by >= 0 && p.index == n+by
}

// claims are the parts of a document that a batch changes. They are sorted, and do not overlap.
type claims []claim

type claim struct {
	from, to int
	added    map[string]bool // if this is a container's header: the keys that are inserted
}

// add claims a place, and reports false if it is taken. An absent one claims its container's header.
func (c *claims) add(p place) bool {
	n, key := claim{from: p.entry, to: p.end}, fmt.Sprint(p.index, p.key)
	if p.start == p.end {
		n = claim{p.parent, p.parent + 1, map[string]bool{key: true}}
	}
	i, _ := slices.BinarySearchFunc(*c, n.from, func(have claim, from int) int { return cmp.Compare(have.to, from+1) })
	if i == len(*c) || (*c)[i].from >= n.to {
		*c = slices.Insert(*c, i, n)
		return true
	}
	added := (*c)[i].added
	if added == nil || n.added == nil || added[key] {
		return false
	}
	added[key] = true
	return true
}

// assignBatch makes the assignments of a batch, which need not have been located in doc.
func (t Type) assignBatch(doc document, batch []*editor) (document, error) {
	if err := t.canceled(); err != nil {
		return doc, err
	}
	located, err := nextBatch(doc, batch)
	if err != nil {
		return doc, batch[0].errorOf(err)
	}
	if len(batch) == 1 {
		after, err := batch[0].assign()
		batch[0].doc = document{} // Each assignment would hold on to its own version of the state.
		return after, batch[0].errorOf(err)
	}
	if len(located) == len(batch) {
		if after, ok := t.assignTogether(doc, batch); ok {
			return after, nil
		}
	}
	half := len(batch) / 2
	if doc, err = t.assignBatch(doc, batch[:half]); err != nil {
		return doc, err
	}
	return t.assignBatch(doc, batch[half:])
}

// assignTogether gives each assignment its likeliest reading, and reports whether all went well.
func (t Type) assignTogether(doc document, batch []*editor) (after document, ok bool) {
	var values, probes []splice
	var absent []*editor
	for _, e := range batch {
		values = append(values, splice{e.place, e.readings[0]})
		if e.Old == nil && !e.force {
			probes, absent = append(probes, splice{e.place, []byte{codec.Nil}}), append(absent, e)
		}
	}
	if len(probes) > 0 { // Only omitted fields may be absent; see checkNew.
		probed, err := t.spliced(doc, probes...)
		if err != nil || slices.ContainsFunc(absent, func(e *editor) bool { return e.storedIn(probed) != nil }) {
			return after, false
		}
	}
	after, err := t.spliced(doc, values...)
	if err != nil {
		return after, false
	}
	assigned := map[int]bool{}
	for _, e := range batch {
		for _, p := range e.visited {
			assigned[p.start] = assigned[p.start] || p.start < p.end
		}
	}
	checked := map[int]bool{} // the containers whose other values have been compared
	for _, e := range batch {
		v := e.readings[0]
		e.New = e.storedIn(after)
		if !isStoredAsGiven(v, e.New) || e.check(v, after) != nil || e.emptied(after) > 0 {
			return after, false
		}
		if !checked[e.place.parent] && e.checkOthers(after, assigned) != nil {
			return after, false
		}
		checked[e.place.parent] = true
		e.setUndo(after)
	}
	return after, true
}

// isStoredAsGiven reports false if a type has changed a number, a string or a boolean. It may have
// done so because of another assignment.
func isStoredAsGiven(given, stored []byte) bool {
	if given == nil || stored == nil || bytes.Equal(given, stored) {
		return true // editor.check deals with absent values.
	}
	class := codec.ClassOf(given[0])
	return class == codec.Map || class == codec.Array || given[0] == codec.Nil || fmt.Sprint(decode(given)) == fmt.Sprint(decode(stored))
}
