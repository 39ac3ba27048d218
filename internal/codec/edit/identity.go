package edit

import (
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// identity returns what tells the element or pointer at p from another that may take its place,
// such as the next player after one has left. It omits what ordinary moves change, or a busy game
// could never be repaired.
func (d document) identity(p place) (marks []string) {
	inList := d.class(p.parent) == codec.Array
	if p.start == p.end || d.class(p.parent) == codec.Binary || !inList && !(d.graph && d.has(p.start, refKey)) {
		return nil
	}
	object, _, err := d.content(p)
	if err != nil || len(object.owners) > len(p.owners) { // It has a lasting ID.
		return nil
	}
	for name, c := range d.children(object.start) {
		if name = fieldName(name); strings.EqualFold(name, "id") || strings.EqualFold(name, "name") {
			marks = append(marks, name+string(d.value(c)))
		}
	}
	if marks == nil {
		marks = d.labels(object.start)
		if n, _ := d.header(p.parent); inList {
			marks = append(marks, strconv.Itoa(n))
		}
	}
	slices.Sort(marks)
	return marks
}

// labels returns the strings and IDs in the map at i and in its nested maps.
func (d document) labels(i int) (marks []string) {
	if d.class(i) != codec.Map {
		return nil
	}
	for name, c := range d.children(i) {
		name = fieldName(name)
		isID := name == "id" || strings.HasSuffix(name, "ID") || strings.HasSuffix(name, "Id") || strings.HasSuffix(name, "_id")
		if isID || d.class(c.start) == codec.String {
			marks = append(marks, name+string(d.value(c)))
		} else if name != patch.MetaKey {
			marks = append(marks, d.labels(c.start)...)
		}
	}
	return marks
}

// fieldName removes the number from the stored name of a Protocol Buffers field.
func fieldName(stored string) string {
	name, _, _ := strings.Cut(stored, "#")
	return name
}
