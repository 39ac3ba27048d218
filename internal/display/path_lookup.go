package display

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Find returns the value at p in a state, following pointers and interfaces. If no key is spelled
// like a step, it takes the first that the step [Matches].
func Find(state map[string]any, p fieldpath.Path) (any, bool) {
	s := side{schema: schema{kept: has(state, patch.MetaKey)}, root: state, homes: homes{}}
	at, _, ok := s.lookup(p, true)
	if inner, wrapped := state[""]; !ok && wrapped && len(state) == 1 { // a state without named fields
		s.root = inner
		at, _, ok = s.lookup(p, true)
	}
	if !ok {
		return nil, false
	}
	return s.unwrap(at, "").v, true
}

// A place is a value of a document, and where it is stored.
type place struct {
	v      any
	stored []any // the keys from the top of the document, including those of wrappers
}

// child returns the place that keys select in p.
func (p place) child(keys ...any) place {
	for _, key := range keys {
		p.v = child(p.v, key)
		if i, isIndex := key.(int); isIndex && len(p.stored) > 0 {
			if r, inSpan := p.stored[len(p.stored)-1].(span); inSpan {
				p.stored, key = p.stored[:len(p.stored)-1], r.first+i
			}
		}
		p.stored = append(slices.Clip(p.stored), key)
	}
	return p
}

// lookup returns the place of p, and the keys that its steps stand for. If there is none, it returns
// the last place on the way instead.
func (s *side) lookup(p fieldpath.Path, ignoreCase bool) (at place, keys []any, ok bool) {
	at.v = s.root
	// The inspector shows a state without named fields under the empty key, and set allows a
	// leading dot.
	if len(p) > 0 && p[0].Name == "" {
		if _, named := at.v.(map[string]any); !named || (!p[0].Quoted && !has(at.v, "")) {
			p = p[1:]
		}
	}
	for _, step := range p {
		at = s.unwrap(at, step.Name)
		if b, ok := at.v.([]byte); ok {
			at.v = byteList(b)
		}
		key := s.keyOf(at.v, step, ignoreCase)
		next := at.child(key)
		if edits, ok := at.v.(map[int64]any); ok && s.isPatch {
			next = at.child(editOf(edits, key)...)
		}
		if next.v == (absent{}) {
			return at, keys, false
		}
		at, keys = next, append(keys, key)
	}
	return at, keys, at.v != absent{}
}

// keyOf returns the key or index of v that step stands for, or nil.
func (s *side) keyOf(v any, step fieldpath.Step, ignoreCase bool) any {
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
			if Matches(step, key) && (ignoreCase || step.Quoted || step.Name == withoutNumber(key)) && (first == nil || key < first.(string)) {
				first = key
			}
		}
		return first
	}
	return nil
}

// unwrap follows references and enters wrappers. It stops at one that has the given key, such as
// $type.
func (s *side) unwrap(at place, key string) place {
	for range codec.MaxDepth { // References may form a cycle.
		switch v := at.v; {
		case has(v, key):
			return at
		case has(v, codec.ValueKey) && (s.kept || has(v, codec.TypeKey)):
			at = at.child(codec.ValueKey)
		case s.isPatch: // It lacks the objects that have not changed, so references cannot be followed.
			keys := operandOf(v)
			if keys == nil {
				return at
			}
			at = at.child(keys...)
		case s.kept && has(v, refKey):
			at = s.follow(at)
		default:
			return at
		}
	}
	return at
}

// target returns what v refers to, or v itself if it is not a reference.
func (s *side) target(v any) any { return s.follow(place{v: v}).v }

// follow is like target, for places.
func (s *side) follow(ref place) (to place) {
	id, ok := child(ref.v, refKey).(int64)
	if !ok || !s.kept {
		return ref
	}
	to.v, to.stored = s.homes.find(s.root, id)
	steps, _ := child(ref.v, atKey).([]any)
	length, isSlice := child(ref.v, lenKey).(int64)
	if isSlice && length == 0 {
		return place{[]any{}, ref.stored}
	}
	if isSlice && len(steps) == 0 {
		steps = []any{0}
	}
	for i, step := range steps {
		for s.isWrapper(to.v) {
			to = to.child(codec.ValueKey)
		}
		if b, ok := to.v.([]byte); ok {
			to.v = byteList(b)
		}
		key := s.keyOf(to.v, fieldpath.Step{Name: fmt.Sprint(step)}, false)
		if first, ok := key.(int); ok && isSlice && i == len(steps)-1 {
			key = span{first, first + int(length) - 1}
		}
		to = to.child(key)
	}
	return to
}
