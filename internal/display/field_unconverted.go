package display

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Without a kind's Go types, nothing applies its aliases and migrations, so a Field compares old
// states as they are stored. This file detects when that may have falsified the changes.

// Unconverted describes why the states that Changes has seen may not be comparable, or returns "".
func (f *Field) Unconverted() string {
	v := slices.SortedFunc(maps.Keys(f.versions), savepoint.Version.Compare)
	if last := len(v) - 1; last > 0 && (f.migrationChanged || v[0].Major != v[last].Major) {
		return fmt.Sprintf("the states have the versions %s and %s", v[0], v[last])
	}
	return f.renames.found
}

// noteVersion remembers the version of the history's state, unless that was migrated.
func (f *Field) noteVersion() {
	h := f.history
	migrated := h.migrated
	if h.comparer.kept {
		migrated = h.head.Upcast // See History.read.
	}
	if !migrated {
		f.versions[h.head.Version] = true
	}
}

// renames finds a field that states have under two names.
type renames struct {
	schema
	aliased  map[string][]string // the identities of fields with an alias, by both of their names
	numbered bool                // the state's protobuf messages have changed, perhaps by a rename

	seen  map[[2]string]string // a field's key, by the enclosing field and the identity
	found string               // describes the first such field
}

func renamesOf(n *kindnote.Note, s schema) renames {
	r := renames{schema: s, aliased: map[string][]string{}, seen: map[[2]string]string{}}
	messages := ""
	for _, shape := range n.Shapes {
		if shape.Event != "" {
			continue
		}
		messages = cmp.Or(messages, shape.Schema)
		r.numbered = r.numbered || shape.Schema != messages
		for name, alias := range codec.Aliases(shape.Text) {
			if id := name + "|" + alias; !slices.Contains(r.aliased[name], id) {
				r.aliased[name], r.aliased[alias] = append(r.aliased[name], id), append(r.aliased[alias], id)
			}
		}
	}
	return r
}

// identities identifies the fields that have the given key, and may have another.
func (r *renames) identities(key string) []string {
	if r.numbered && withoutNumber(key) != key {
		return []string{key[len(withoutNumber(key)):]}
	}
	return r.aliased[key]
}

// seePath notes the keys of a path that starts in the field owner, and returns its last field.
func (r *renames) seePath(owner string, keys ...any) string {
	for _, key := range keys {
		name, _ := key.(string)
		ids := r.identities(name)
		for _, id := range ids {
			at := [2]string{owner, id}
			if other := r.seen[at]; other != "" && other != name && r.found == "" {
				r.found = fmt.Sprintf("%s and %s may be one field that was renamed", min(name, other), max(name, other))
			}
			r.seen[at] = name
		}
		if ids != nil || r.fields[name] {
			owner = name
		}
	}
	return owner
}

// seeValue notes the keys within v, which is the value of the field owner or an element of it.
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

// noteNames notes the keys that matter to a lookup of the path, which ended at v.
func (f *Field) noteNames(keys []any, v any, found bool) {
	r := &f.renames
	if len(r.aliased) == 0 && !r.numbered {
		return
	}
	owner := r.seePath("", keys...)
	if found {
		r.seeValue(owner, v)
		return
	}
	hasAlias := func(step fieldpath.Step) bool { return r.aliased[step.Name] != nil }
	if r.numbered || slices.ContainsFunc(f.path[len(keys):], hasAlias) { // v may have it under another name.
		others, _ := keysOf(v)
		for _, key := range others {
			r.seePath(owner, key)
		}
	}
}
