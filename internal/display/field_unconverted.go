package display

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Without a kind's Go types, nothing applies its aliases and migrations, so a Field compares old
// states as they are stored. This file detects when that may have falsified the changes.

// Unconverted describes why the states that Changes has seen may not be comparable, or returns "".
func (f *Field) Unconverted() string {
	if v := f.versions; len(v) > 1 {
		majors := slices.Sorted(maps.Keys(v))
		return fmt.Sprintf("the states have the versions %s and %s", v[majors[0]], v[majors[len(majors)-1]])
	}
	for _, owner := range slices.Sorted(maps.Keys(f.renames.seen)) {
		names := slices.Sorted(maps.Keys(f.renames.seen[owner]))
		former, later := among(names, f.renames.former), among(names, f.renames.later)
		if len(names) > 1 && former != "" && later != "" {
			return fmt.Sprintf("%s may have been renamed to %s", former, later)
		}
	}
	return ""
}

// among lists the names that are in a set.
func among(names []string, set map[string]bool) string {
	lacks := func(name string) bool { return !set[name] }
	return strings.Join(slices.DeleteFunc(slices.Clone(names), lacks), " or ")
}

// noteVersion remembers the version of the history's state, unless that was migrated.
func (f *Field) noteVersion() {
	h := f.history
	migrated := h.migrated
	if h.comparer.kept {
		migrated = h.head.Upcast // See History.read.
	}
	if v := h.head.Version; !migrated {
		f.versions[v.Major] = v
	}
}

// renames tracks the fields of a kind that may have been renamed.
type renames struct {
	fields        map[string]bool // see schema
	former, later map[string]bool

	// seen holds the names that have occurred in states, by the name of the enclosing field.
	seen map[string]map[string]bool
}

// renamesOf finds the fields that one shape of a kind's state has lost while it has gained others.
func renamesOf(n *kindnote.Note, s schema) renames {
	r := renames{s.fields, map[string]bool{}, map[string]bool{}, map[string]map[string]bool{}}
	previous := ""
	for _, shape := range n.Shapes {
		if shape.Event != "" {
			continue
		}
		// Compare backward, because an alias hides the change in the other direction.
		changes, _ := codec.CompareShapes(shape.Text, previous) // The first shape has none.
		previous = shape.Text
		names := map[codec.What][]string{}
		for _, c := range changes {
			names[c.What] = append(names[c.What], c.Path[strings.LastIndexByte(c.Path, '.')+1:])
		}
		for _, former := range names[codec.Added] {
			for _, later := range names[codec.Gone] {
				r.former[former], r.later[later] = true, true
			}
		}
	}
	return r
}

func (r *renames) has(name string) bool { return r.former[name] || r.later[name] }

// seePath notes the names among the keys of a path, and returns the last field in it.
func (r *renames) seePath(owner string, keys ...any) string {
	for _, key := range keys {
		name, _ := key.(string)
		if r.has(name) {
			if r.seen[owner] == nil {
				r.seen[owner] = map[string]bool{}
			}
			r.seen[owner][name] = true
		}
		if r.fields[name] {
			owner = name
		}
	}
	return owner
}

// seeValue notes the names within v, which is the value of the field owner or an element of it.
func (r *renames) seeValue(owner string, v any) {
	list, _ := v.([]any)
	for _, e := range list {
		r.seeValue(owner, e)
	}
	keys, _ := keysOf(v)
	for _, key := range keys {
		r.seeValue(r.seePath(owner, key), child(v, key))
	}
}

// noteNames notes the renamed fields that matter to a lookup of the path, which ended at v.
func (f *Field) noteNames(keys []any, v any, found bool) {
	r := &f.renames
	if len(r.former) == 0 {
		return
	}
	owner := r.seePath("", keys...)
	if found {
		r.seeValue(owner, v)
		return
	}
	mayBeRenamed := func(step fieldpath.Step) bool { return r.has(step.Name) }
	if slices.ContainsFunc(f.path[len(keys):], mayBeRenamed) { // v may have it under another name.
		others, _ := keysOf(v)
		for _, key := range others {
			r.seePath(owner, key)
		}
	}
}
