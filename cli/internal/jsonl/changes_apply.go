package jsonl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
)

// A change is an element of ChangesField. It has one of these forms:
//
//	{"path": ["Players", 1, "Name"], "set": "Ann"}
//	{"path": ["Scores", "Bob"], "delete": true}
//	{"path": ["Hand"], "at": 2, "remove": 1, "insert": ["ace"]}
//
// The last form also edits the bytes of a string or a byte string, and may lack remove or insert.
// Paths and indexes refer to the result of the changes before.
type change struct {
	path       []any
	op         operation
	value      any // what is set or inserted
	at, remove uint64
}

type operation int

const (
	opSet operation = iota
	opDelete
	opSplice
)

// changesField parses ChangesField.
func changesField(l *Line, v any) error {
	list, ok := v.([]any)
	if !ok {
		return errors.New("must be an array of changes")
	}
	l.changes = make([]change, len(list))
	for n, e := range list {
		if err := l.changes[n].parse(e); err != nil {
			return fmt.Errorf("is invalid: change %d: %w", n+1, err)
		}
	}
	return nil
}

func (c *change) parse(v any) (err error) {
	fields, _ := v.(map[string]any)
	var ok bool
	if c.path, ok = fields["path"].([]any); !ok || len(c.path) > codec.MaxDepth {
		return fmt.Errorf(`it needs a "path", which is an array of up to %d keys and indexes`, codec.MaxDepth)
	}
	switch names := strings.Join(slices.Sorted(maps.Keys(fields)), ", "); names {
	case "path, set":
		c.op = opSet
		c.value = fields["set"]
	case "delete, path":
		c.op = opDelete
		if fields["delete"] != true {
			return errors.New(`"delete" must be true`)
		}
	case "at, insert, path", "at, path, remove", "at, insert, path, remove":
		c.op = opSplice
		c.value = fields["insert"]
		if c.at, err = numberIn(fields["at"]); err != nil {
			return fmt.Errorf("at %w", err)
		}
		if n, ok := fields["remove"]; ok {
			if c.remove, err = numberIn(n); err != nil {
				return fmt.Errorf("remove %w", err)
			}
		}
	default:
		return fmt.Errorf("it has the fields %s: use path with set, with delete, or with at and remove or insert", ShortValue(names))
	}
	return nil
}

// apply returns the result of the change for v, the value after the given number of steps of its
// path. It modifies v.
func (c *change) apply(v any, steps int) (_ any, err error) {
	if steps == len(c.path) {
		return c.applyHere(v)
	}
	step := c.path[steps]
	n, isNumber := step.(int64)
	switch v := v.(type) {
	case []any:
		if isNumber && n >= 0 && n < int64(len(v)) {
			v[n], err = c.apply(v[n], steps+1)
			return v, err
		}
	case map[string]any:
		return applyToEntry(c, v, step, steps)
	case map[int64]any:
		return applyToEntry(c, v, step, steps)
	case map[uint64]any:
		if isNumber && n >= 0 {
			step = uint64(n)
		}
		return applyToEntry(c, v, step, steps)
	}
	return nil, c.errMissing(steps)
}

// applyToEntry is like change.apply for a map, in which step is the next step of the path.
func applyToEntry[K comparable](c *change, m map[K]any, step any, steps int) (_ any, err error) {
	key, isKey := step.(K)
	old, exists := m[key]
	last := steps == len(c.path)-1
	adds := last && c.op == opSet
	switch {
	case !isKey, !exists && !adds:
		return nil, c.errMissing(steps)
	case last && c.op == opDelete:
		delete(m, key)
	default:
		m[key], err = c.apply(old, steps+1)
	}
	return m, err
}

// applyHere is like apply for the value at the end of the path.
func (c *change) applyHere(v any) (any, error) {
	switch c.op {
	case opSet:
		return c.value, nil
	case opDelete:
		return nil, fmt.Errorf("%s is not an entry of a map", pathText(c.path))
	}
	switch v := v.(type) {
	case []any:
		insert, ok := c.value.([]any)
		return splice(c, v, insert, ok)
	case []byte:
		insert, ok := c.value.([]byte)
		return splice(c, v, insert, ok)
	case string:
		insert, ok := c.value.(string)
		text, err := splice(c, []byte(v), []byte(insert), ok)
		return string(text), err
	}
	return nil, fmt.Errorf("%s is not a list, a string or a byte string", pathText(c.path))
}

// splice applies an opSplice to old. sameType reports whether the change's value has the type of old.
func splice[E any](c *change, old, insert []E, sameType bool) ([]E, error) {
	if !sameType && c.value != nil {
		return nil, fmt.Errorf("%s has a different type than what is inserted", pathText(c.path))
	}
	end := c.at + c.remove // Both fit an int64.
	if end > uint64(len(old)) {
		return nil, fmt.Errorf("%s has the length %d, but needs at least %d", pathText(c.path), len(old), end)
	}
	return slices.Replace(old, int(c.at), int(end), insert...), nil
}

// errMissing returns the error for a step of the path that leads nowhere.
func (c *change) errMissing(step int) error {
	return fmt.Errorf("%s does not exist", pathText(c.path[:step+1]))
}

func pathText(path []any) string { return term.Shorten(string(exact.Append(nil, path)), 200) }
