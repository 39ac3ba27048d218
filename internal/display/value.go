package display

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// A side is one of the two states of a comparison.
type side struct {
	schema
	root    any
	homes   homes
	isPatch bool // root is not a state, but a patch of package keep
}

// content returns v without the wrappers of objects and pointers.
func (s *side) content(v any) any {
	for s.isWrapper(v) {
		v = child(v, codec.ValueKey)
	}
	return v
}

// isWrapper reports whether v wraps an object or the target of a pointer.
func (s schema) isWrapper(v any) bool {
	return s.kept && has(v, codec.ValueKey) && !has(v, codec.TypeKey)
}

// isHidden reports whether a key belongs to the library and not to the game.
func (s schema) isHidden(key any) bool {
	return s.kept && (key == patch.IDKey || key == patch.MetaKey)
}

// isLink reports whether v stands for a value that is stored elsewhere.
func (s schema) isLink(v any) bool { return s.kept && (has(v, refKey) || has(v, externalKey)) }

// typeName returns the name of the type that v holds, if v is the stored form of an interface.
func typeName(v any) string {
	m, _ := v.(map[string]any)
	if name, ok := m[codec.TypeKey].(string); ok && len(m) == 2 && has(v, codec.ValueKey) {
		return name
	}
	return ""
}

// format returns v on one line, much like JSON. A reference is & and the path of its target.
func (s *side) format(v any) string {
	v = s.content(v)
	if s.isLink(v) {
		return s.formatLink(v)
	}
	if name := typeName(v); name != "" {
		return name + "(" + s.format(child(v, codec.ValueKey)) + ")"
	}
	var parts []string
	if keys, ok := keysOf(v); ok {
		for _, key := range slices.DeleteFunc(keys, s.isHidden) {
			parts = append(parts, strconv.Quote(s.unescape(fmt.Sprint(key)))+":"+s.format(child(v, key)))
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	switch v := v.(type) {
	case absent:
		return "(absent)"
	case nil:
		return "null"
	case string, Number:
		return fmt.Sprintf("%q", v)
	case []byte:
		return fmt.Sprintf("0x%x", v)
	case time.Time:
		return v.UTC().Format(time.RFC3339Nano)
	case float64:
		if text := fmt.Sprint(v); !strings.ContainsAny(text, ".eIN") {
			return text + ".0"
		}
	case []any:
		for _, e := range v {
			parts = append(parts, s.format(e))
		}
		return "[" + strings.Join(parts, ",") + "]"
	}
	return fmt.Sprint(v)
}

func (s *side) formatLink(v any) string {
	id, ok := child(v, refKey).(int64)
	if !ok {
		return "external(" + s.format(child(v, externalKey)) + ")"
	}
	_, steps := s.homes.find(s.root, id)
	inner, _ := child(v, atKey).([]any)
	text := "&" + s.path(slices.Concat(steps, inner))
	if n, ok := child(v, lenKey).(int64); ok {
		text += fmt.Sprintf(" (length %d)", n)
	}
	return text
}

// commonStart returns how many bytes to omit from two strings that differ only after a long start.
func commonStart(a, b string) (n int) {
	const long, context = 40, 10
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	if n < long {
		return 0
	}
	for n -= context; n > 0 && !utf8.RuneStart(a[n]); {
		n--
	}
	return n
}
