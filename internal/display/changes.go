package display

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// A Change is one difference between two states.
type Change struct {
	Line string // of the form "path: old → new"

	path     string
	old, now any
	field    string // the path without indexes and map keys
	owner    string // the path without its final indexes
}

// Join returns changes as one line.
func Join(changes []Change) string {
	lines := make([]string, len(changes))
	for i, c := range changes {
		lines[i] = c.Line
	}
	return strings.Join(lines, "; ")
}

// AppendChanges appends a JSON array of objects with "path", "old" and "new". It omits the values
// that are absent.
func AppendChanges(dst []byte, changes []Change) []byte {
	var j JSON
	dst = append(dst, '[')
	for i, c := range changes {
		dst = AppendString(append(j.Comma(dst, i), `{"path":`...), c.path)
		if c.old != (absent{}) {
			dst = j.Append(append(dst, `,"old":`...), c.old)
		}
		if c.now != (absent{}) {
			dst = j.Append(append(dst, `,"new":`...), c.now)
		}
		dst = append(dst, '}')
	}
	return append(dst, ']')
}

// Changes returns the differences between two states of a kind. A removed element has its old
// index, and any other its new one.
func (r *Reader) Changes(ctx context.Context, kind string, a, b Document) []Change {
	return newComparer(r.schema(ctx, kind)).changes(a, b)
}

// A comparer compares states of one kind.
type comparer struct {
	schema
	old, now side
	found    []Change
	moved    map[int64]bool // the objects that were compared with what had their place before
}

func newComparer(s schema) *comparer {
	return &comparer{schema: s, moved: map[int64]bool{}, old: side{schema: s, homes: homes{}}, now: side{schema: s, homes: homes{}}}
}

// start begins a comparison of a and b.
func (c *comparer) start(a, b Document) {
	clear(c.moved)
	c.old.root, c.now.root, c.found = a.Stored, b.Stored, nil
	switch {
	case c.kept: // Package keep already stores text where a value has one.
	case hasBytes(a.Stored):
		c.old.root, c.now.root = distinguish(a, b)
	default: // distinguish would only copy them.
		c.old.root, c.now.root = a.Text, b.Text
	}
}

func (c *comparer) add(steps []any, a, b any) {
	c.addText(steps, a, b, c.old.format(a)+" → "+c.now.format(b))
}

func (c *comparer) addText(steps []any, a, b any, text string) {
	path := c.path(steps)
	field, owner := c.groups(steps)
	c.found = append(c.found, Change{Line: path + ": " + text, path: path, old: a, now: b, field: field, owner: owner})
}

func (c *comparer) changes(a, b Document) []Change {
	c.start(a, b)
	c.compare(nil, c.old.root, c.now.root)
	if len(c.moved) > 0 {
		c.compareTargets(nil, c.old.root, c.now.root)
	}
	return c.found
}

// compareTargets reports the unchanged references to moved objects. If two players swap seats, their
// fields are shown as changed, so a reference would otherwise seem to lead to the other player.
func (c *comparer) compareTargets(steps []any, a, b any) {
	a, b = c.old.content(a), c.now.content(b)
	if id, ok := child(b, refKey).(int64); ok && c.moved[id] && same(a, b) {
		if c.old.format(a) != c.now.format(b) {
			c.add(steps, a, b)
		}
	}
	list, _ := b.([]any)
	for i, e := range list {
		c.compareTargets(append(steps, i), child(a, i), e)
	}
	keys, _ := keysOf(b)
	for _, key := range keys {
		c.compareTargets(append(steps, key), child(a, key), child(b, key))
	}
}

// initial returns a line of the form "path: value" for each field of a new game.
func (c *comparer) initial(state any) []Change {
	c.now.root, c.found = state, nil
	keys, _ := keysOf(state)
	for _, key := range slices.DeleteFunc(keys, c.isHidden) {
		v := child(state, key)
		c.addText([]any{key}, absent{}, v, c.now.format(v))
	}
	if c.found == nil {
		c.addText(nil, absent{}, state, c.now.format(state))
	}
	return c.found
}

func (c *comparer) compare(steps []any, a, b any) {
	if same(a, b) {
		return
	}
	if id, ok := c.sameObject(a, b); ok {
		if c.isLink(b) { // Its changes are reported where it is stored now.
			return
		}
		if c.isLink(a) {
			a, _ = c.old.homes.find(c.old.root, id)
		}
	} else if id, ok := child(b, patch.IDKey).(int64); ok && c.kept && a != (absent{}) {
		c.moved[id] = true
	}
	a, b = c.old.content(a), c.now.content(b)
	if !same(a, b) && !c.compareParts(steps, a, b) {
		c.add(steps, a, b)
	}
}

func (c *comparer) sameObject(a, b any) (int64, bool) {
	x, okA := objectID(a)
	y, okB := objectID(b)
	return x, c.kept && okA && okB && x == y
}

// compareParts compares two values part by part, or returns false if they are not alike.
func (c *comparer) compareParts(steps []any, a, b any) bool {
	if c.isLink(a) || c.isLink(b) || typeName(a) != typeName(b) {
		return false
	}
	if typeName(a) != "" {
		c.compare(steps, child(a, codec.ValueKey), child(b, codec.ValueKey))
		return true
	}
	switch x := a.(type) {
	case string:
		y, _ := b.(string)
		n := commonStart(x, y)
		if n > 0 {
			c.addText(steps, a, b, fmt.Sprintf("...%q → ...%q", x[n:], y[n:]))
		}
		return n > 0
	case []byte:
		y, _ := b.([]byte)
		if !isMostlyEqual(x, y) {
			return false
		}
		for i := range x {
			c.compare(append(steps, i), int64(x[i]), int64(y[i]))
		}
		return true
	case []any:
		y, ok := b.([]any)
		if !ok {
			return false
		}
		pairs := c.pairs(x, y)
		if len(pairs) > 1 && len(x) != len(y) && c.old.isShort(x) && c.now.isShort(y) {
			return false // A mix of old and new indexes is harder to read than both lists.
		}
		for _, p := range pairs {
			c.compare(append(steps, p.index), p.old, p.now)
		}
		return true
	}
	old, okA := keysOf(a)
	now, okB := keysOf(b)
	if !okA || !okB {
		return false
	}
	removed := slices.DeleteFunc(old, func(key any) bool { return has(b, key) })
	for _, key := range slices.DeleteFunc(append(removed, now...), c.isHidden) {
		c.compare(append(steps, key), child(a, key), child(b, key))
	}
	return true
}

// same is like codec.Equal, but does not read the parts that a and b share.
func same(a, b any) bool {
	switch x := a.(type) {
	case absent:
		return a == b
	case []any:
		y, ok := b.([]any)
		return ok && len(x) == len(y) && (sharedStart(x, y) > 0 || slices.EqualFunc(x, y, same))
	case map[string]any:
		if y, ok := b.(map[string]any); ok {
			return sameEntries(x, y)
		}
	case map[int64]any:
		if y, ok := b.(map[int64]any); ok {
			return sameEntries(x, y)
		}
	}
	return b != absent{} && codec.Equal(a, b)
}

func sameEntries[K comparable](a, b map[K]any) bool {
	if len(a) != len(b) || reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() {
		return len(a) == len(b)
	}
	for key, x := range a {
		if y, ok := b[key]; !ok || !same(x, y) {
			return false
		}
	}
	return true
}
