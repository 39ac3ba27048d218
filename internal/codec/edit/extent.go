package edit

import (
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Extents calls fn with the offsets in after of the values that have been assigned to the paths.
// before and after are the documents of package keep before and after the assignments. An extent is
// empty if the value's parts have not been assigned with it: it is a reference to another object,
// or a container that has lost an entry.
func Extents(before, after []byte, paths []string, fn func(start, end int)) {
	was, now := newDocument(before, true, nil), newDocument(after, true, nil)
	for _, path := range paths {
		steps, _, err := fieldpath.CutAssignment(path)
		if err != nil {
			continue
		}
		p, err := now.find(steps, false)
		switch {
		case err != nil: // A later assignment has replaced its container.
			continue
		case p.start == p.end || now.class(p.parent) == codec.Binary:
			fn(p.parent, p.parent)
			continue
		}
		id, isObject := now.objectID(p)
		if old, err := was.find(steps, false); isObject && (err != nil || !was.hasID(old, id)) {
			fn(p.start, p.start)
			continue
		}
		content, _, err := now.content(p)
		if err != nil || content.start != p.start {
			fn(p.start, p.start)
		}
		if err == nil && now.class(content.parent) == codec.Binary {
			fn(content.parent, content.parent)
		} else if err == nil {
			fn(content.start, content.end)
		}
	}
}

// objectID returns the ID that the value at p has or refers to.
func (d document) objectID(p place) (int64, bool) {
	if p.start == p.end || d.class(p.parent) == codec.Binary || d.class(p.start) != codec.Map {
		return 0, false
	}
	if id, ok := d.number(p.start, patch.IDKey); ok {
		return id, true
	}
	return d.number(p.start, refKey)
}

func (d document) hasID(p place, id int64) bool {
	have, ok := d.objectID(p)
	return ok && have == id
}
