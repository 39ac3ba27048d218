package edit

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// This file repeats the assignments of an earlier repair in another state. It does not support
// Type.Graph.

// Repeat gives the paths in state the values that they have in repaired, the result of an earlier
// Apply. An empty path stands for one that is no longer known.
//
// An error means that the result may not be what the repair intended, for example because a path
// now leads to another player. The result is returned even so, with the assignments that were
// possible.
func (t Type) Repeat(paths []string, repaired, state []byte) (result []byte, doubt error) {
	result = state
	note := func(path string, err error) {
		if doubt == nil && err != nil {
			steps, _, _ := fieldpath.CutAssignment(path)
			doubt = fmt.Errorf("%s: %w", steps, err)
		}
	}
	if slices.Contains(paths, "") {
		doubt = errors.New("one of its paths no longer exists, or a redaction has changed other values")
	}
	paths = Outermost(paths)
	for _, path := range paths {
		value := Value(repaired, path)
		if value == nil && Value(result, path) == nil {
			// The types still have the place if they accept a value there.
			if _, _, err := t.Apply(result, []Assignment{{Path: path, Value: []byte{codec.Nil}}}, true); err != nil {
				note(path, errGone)
			}
			continue
		}
		list := []Assignment{{Path: path, Value: value}}
		next, _, err := t.Apply(result, list, false)
		if err != nil {
			note(path, errGone)
			next, _, err = t.Apply(result, list, true)
		}
		if err == nil {
			result = next
		}
	}
	for _, path := range paths {
		steps, _, _ := fieldpath.CutAssignment(path)
		want, got := lookup(repaired, steps, false), lookup(result, steps, false)
		// If the repair has overwritten what identifies an element, only the others can tell.
		old := lookup(state, steps, false)
		renamed := old.owners != want.owners
		text, isText := decode(old.value).(string)
		switch {
		case !codec.Equal(decode(got.value), decode(want.value)):
			note(path, errGone)
		case got.owners != want.owners || !sameOrder(result, repaired, steps, renamed):
			note(path, errors.New("it may now belong to another player"))
		case old.value != nil && (renamed || (isText && decode(want.value) != any(text))) && isLastElement(repaired, steps):
			note(path, errors.New("the repair may have added it, and the state now has another element there"))
		}
	}
	return result, doubt
}

var errGone = errors.New("the state has no such place for the value")

// Outermost returns the valid paths that do not lead into the value of another, each of them once.
func Outermost(paths []string) (outer []string) {
	parsed := make([]fieldpath.Path, len(paths))
	for i, path := range paths {
		parsed[i], _, _ = fieldpath.CutAssignment(path)
	}
	for i, steps := range parsed {
		covered := steps == nil
		for j, other := range parsed {
			covered = covered || (other != nil && (len(other) < len(steps) || (len(other) == len(steps) && j < i)) &&
				slices.EqualFunc(other, steps[:len(other)], func(a, b fieldpath.Step) bool { return a.Name == b.Name }))
		}
		if !covered {
			outer = append(outer, paths[i])
		}
	}
	return outer
}

// Value returns the encoded value at a path, or nil if the state has none.
func Value(state []byte, path string) []byte {
	steps, _, err := fieldpath.CutAssignment(path)
	if err != nil {
		return nil
	}
	return lookup(state, steps, false).value
}

// A located value is the result of lookup.
type located struct {
	value  []byte // nil if absent
	owners string // identifies the elements that the path leads through
}

func lookup(state []byte, steps fieldpath.Path, enter bool) located {
	doc := newDocument(state, false, nil)
	p, err := doc.find(steps, enter)
	if err != nil {
		return located{}
	}
	return located{doc.value(p), fmt.Sprint(p.owners)}
}

// isLastElement reports whether a path leads to the last element of a list.
func isLastElement(state []byte, steps fieldpath.Path) bool {
	n := len(steps) - 1
	list, ok := decode(lookup(state, steps[:n], true).value).([]any)
	return ok && steps[n].Name == strconv.Itoa(len(list)-1)
}

// sameOrder reports whether the lists on a path seem to have the same order in two states, judging
// by their strings and by the lists next to them, as Names is next to Scores. If all is set, every
// element must also have the same identity.
func sameOrder(a, b []byte, steps fieldpath.Path, all bool) bool {
	for n, s := range steps {
		x, isList := decode(lookup(a, steps[:n], true).value).([]any)
		y, _ := decode(lookup(b, steps[:n], true).value).([]any)
		index, err := strconv.Atoi(s.Name)
		if !isList || err != nil {
			continue
		}
		for i := range x {
			element := append(slices.Clip(steps[:n]), fieldpath.Step{Name: strconv.Itoa(i)})
			if text, ok := x[i].(string); (ok && (i >= len(y) || y[i] != any(text))) ||
				(all && lookup(a, element, false).owners != lookup(b, element, false).owners) {
				return false
			}
		}
		if n > 0 && hasMoved(decode(lookup(a, steps[:n-1], true).value), decode(lookup(b, steps[:n-1], true).value), index, len(x)) {
			return false
		}
	}
	return true
}

// hasMoved reports whether a list of length n in the object a has a string at index that is at
// another index in the object b.
func hasMoved(a, b any, index, n int) bool {
	x, _ := a.(map[string]any)
	y, _ := b.(map[string]any)
	for name := range x {
		was, _ := x[name].([]any)
		now, _ := y[name].([]any)
		if len(was) != n || len(now) != n || index < 0 || index >= n {
			continue
		}
		if text, ok := was[index].(string); ok && now[index] != any(text) && slices.Contains(now, any(text)) {
			return true
		}
	}
	return false
}
