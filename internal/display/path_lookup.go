package display

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// Find returns the value at p in a state, following pointers and interfaces. If no key is spelled
// like a step, it takes the first that the step [Step.Matches].
func (p Path) Find(state map[string]any) (any, bool) {
	s := side{schema: schema{kept: has(state, patch.MetaKey)}, root: state, homes: homes{}}
	v, _, ok := s.lookup(p, true)
	if inner, wrapped := state[""]; !ok && wrapped && len(state) == 1 { // a state without named fields
		s.root = inner
		v, _, ok = s.lookup(p, true)
	}
	if !ok {
		return nil, false
	}
	return s.unwrap(v, ""), true
}

// lookup returns the value at p and the keys that lead to it. If there is none, it returns the last
// value on the way instead.
func (s *side) lookup(p Path, ignoreCase bool) (v any, keys []any, ok bool) {
	v = s.root
	// The inspector shows a state without named fields under the empty key, and set allows a
	// leading dot.
	if len(p) > 0 && p[0].Name == "" {
		if _, named := v.(map[string]any); !named || !p[0].Quoted && !has(v, "") {
			p = p[1:]
		}
	}
	for _, step := range p {
		v = s.unwrap(v, step.Name)
		if b, ok := v.([]byte); ok {
			v = byteList(b)
		}
		key := s.keyOf(v, step, ignoreCase)
		if !has(v, key) {
			return v, keys, false
		}
		v, keys = child(v, key), append(keys, key)
	}
	return v, keys, v != absent{}
}

// keyOf returns the key or index of v that step stands for, or nil.
func (s *side) keyOf(v any, step Step, ignoreCase bool) any {
	switch v := v.(type) {
	case []any:
		if i, err := strconv.Atoi(step.Name); err == nil && i >= 0 {
			return i
		}
		if r, ok := parseSpan(step.Name); ok {
			return r
		}
	case map[int64]any, map[uint64]any:
		if n, err := strconv.ParseInt(step.Name, 10, 64); err == nil {
			return n
		}
		if n, err := strconv.ParseUint(step.Name, 10, 64); err == nil {
			return n
		}
	case map[string]any:
		if s.kept && strings.HasPrefix(step.Name, "$") && has(v, "$"+step.Name) {
			return "$" + step.Name
		}
		if has(v, step.Name) {
			return step.Name
		}
		var first any
		for key := range v {
			if step.Matches(key) && (ignoreCase || step.Quoted || step.Name == withoutNumber(key)) && (first == nil || key < first.(string)) {
				first = key
			}
		}
		return first
	}
	return nil
}

// unwrap follows references and enters wrappers. It stops at one that has the given key, such as
// $type.
func (s *side) unwrap(v any, key string) any {
	for range codec.MaxDepth { // References may form a cycle.
		switch {
		case has(v, key):
			return v
		case has(v, codec.ValueKey) && (s.kept || has(v, codec.TypeKey)):
			v = child(v, codec.ValueKey)
		case s.kept && has(v, refKey):
			v = s.target(v)
		default:
			return v
		}
	}
	return v
}

// target returns what v refers to, or v itself if it is not a reference.
func (s *side) target(v any) any {
	id, ok := child(v, refKey).(int64)
	if !ok || !s.kept {
		return v
	}
	to, _ := s.homes.find(s.root, id)
	steps, _ := child(v, atKey).([]any)
	length, isSlice := child(v, lenKey).(int64)
	if isSlice && length == 0 {
		return []any{}
	}
	if isSlice && len(steps) == 0 {
		steps = []any{0}
	}
	for i, step := range steps {
		to = s.content(to)
		if b, ok := to.([]byte); ok {
			to = byteList(b)
		}
		key := s.keyOf(to, Step{Name: fmt.Sprint(step)}, false)
		if first, ok := key.(int); ok && isSlice && i == len(steps)-1 {
			key = span{first, first + int(length) - 1}
		}
		to = child(to, key)
	}
	return to
}
