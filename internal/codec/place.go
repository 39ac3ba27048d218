package codec

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// AnyKey stands for the key of a map in the path of an error. Errors reach logs and health
// reports, which no purge erases, and a key can be as secret as a value.
const AnyKey = "[...]"

// Places returns the distinct paths in lines of [Diff], without the values and the keys of maps.
// shapeText is the [Shape] of the compared values. A path ends where that shape no longer tells
// fields from keys. A line that Diff has not written, such as an error, stays as it is.
func Places(shapeText string, lines []string) (places []string) {
	root, _ := parseShape(shapeText) // Without a shape, each path is empty.
	for _, line := range lines {
		if path, rest, err := fieldpath.CutDifference(line); strings.Contains(line, " != ") {
			if err != nil || !strings.HasPrefix(rest, ": ") {
				path = nil
			}
			line = cmp.Or(strings.TrimPrefix(root.place(path), "."), fieldpath.Whole)
		}
		if !slices.Contains(places, line) {
			places = append(places, line)
		}
	}
	return places
}

// place returns as much of a path in a value of shape s as follows from its type.
func (s *shape) place(path fieldpath.Path) string {
	if s == nil || len(path) == 0 {
		return ""
	}
	name, rest := path[0].Name, path[1:]
	index, err := strconv.Atoi(name)
	isIndex := err == nil && !path[0].Quoted
	switch s.kind {
	case '*':
		return s.elem.place(path)
	case 'm':
		return AnyKey + s.elem.place(rest)
	case '[', ']':
		if isIndex {
			return "[" + name + "]" + s.elem.place(rest)
		}
	case '{', '(':
		if s.kind == '(' && isIndex && index >= 0 && index < len(s.fields) {
			name = s.fields[index].name
		}
		if f := s.field(name); f != nil {
			return "." + name + f.shape.place(rest)
		} else if s.kind == '{' { // a field of another version
			return "." + name
		}
	}
	return ""
}
