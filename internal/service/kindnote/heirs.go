package kindnote

import (
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file finds the heirs of a field that is gone: the fields that it may have been renamed to.

// findHeirs sets f.newHeirs and f.storedHeirs. shapes holds the changes from each stored shape to
// the application's type.
//
// An heir is in the same struct, and was never stored beside f. Fields of f's type come first. The
// others count too, because a release may rename a field and widen it.
func (f *LostField) findHeirs(shapes [][]codec.Change) {
	parent, _ := splitPath(f.Path)
	hasField := func(changes []codec.Change) bool {
		return slices.ContainsFunc(changes, func(c codec.Change) bool { return c.What == codec.Gone && c.Path == f.Path })
	}
	first := slices.IndexFunc(shapes, hasField)
	if first < 0 {
		return
	}
	var sameType, otherType []string
	for _, c := range shapes[first] {
		in, _ := splitPath(c.Path)
		besideField := func(changes []codec.Change) bool { return hasField(changes) && !adds(changes, c.Path) }
		switch {
		case in != parent || slices.ContainsFunc(shapes, besideField):
		case c.To == f.From:
			sameType = append(sameType, c.Path)
		default:
			otherType = append(otherType, c.Path)
		}
	}
	for _, path := range slices.Concat(sameType, otherType) {
		_, name := splitPath(path)
		if slices.ContainsFunc(shapes, func(changes []codec.Change) bool { return !adds(changes, path) }) {
			f.storedHeirs = append(f.storedHeirs, name)
		} else {
			f.newHeirs = append(f.newHeirs, name)
		}
	}
}

// adds reports whether changes add the field at path, or a value that contains it.
func adds(changes []codec.Change, path string) bool {
	return slices.ContainsFunc(changes, func(c codec.Change) bool {
		return c.What == codec.Added && (c.Path == path || strings.HasPrefix(path, c.Path+"."))
	})
}

// splitPath splits the path of a field after its last dot.
func splitPath(path string) (parent, name string) {
	i := strings.LastIndexByte(path, '.') + 1
	return path[:i], path[i:]
}

// howToKeep returns the ways to keep the values of a field that is gone.
func (f *LostField) howToKeep() string {
	_, name := splitPath(f.Path)
	var ways []string
	if f.newHeirs != nil {
		ways = append(ways, fmt.Sprintf("if it was renamed to %s, keep the stored name: tag that field `msgpack:%q` (unlike an alias, that allows a rollback)",
			strings.Join(f.newHeirs, " or "), name))
	}
	for _, heir := range f.storedHeirs { // The stored name alone would lose the newer values.
		ways = append(ways, fmt.Sprintf("if it was renamed to %s, which is stored too, tag that field `msgpack:\"%[1]s,alias:%s\"`", heir, name))
	}
	if ways == nil {
		return "put it back, or raise the major version and add a migration that moves its values"
	}
	return strings.Join(ways, "; ") + "; if it has moved, raise the major version and add a migration"
}
