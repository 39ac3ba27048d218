package carry

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Reveals reports whether the document value mentions a removed string that the document kept does
// not mention, or text that ClearDropped has removed.
func (c *Changes) Reveals(value, kept []byte) bool {
	m := merger{Changes: c, kept: stringsOf(decoded(kept))}
	for text := range stringsOf(decoded(value)) {
		if !m.kept[text] && (m.reveals(text) || c.dropped.mentionsCleared(text)) {
			return true
		}
	}
	return false
}

// Finds reports whether text mentions a removed string, or text that ClearDropped has removed.
func (c *Changes) Finds(text string) bool {
	m := merger{Changes: c}
	return m.reveals(text) || c.dropped.mentionsCleared(text)
}

// Remains reports whether stored has a value of its own in a place where before was changed into
// after. That may be the removed data in another form, such as a name with its spelling corrected.
func Remains(stored, before, after []byte) bool {
	return remains(decoded(stored), decoded(before), decoded(after))
}

func remains(stored, before, after any) bool {
	if stored == nil || equal(before, after) || equal(stored, after) {
		return false
	}
	have := entries(stored)
	was := entries(before)
	now := entries(after)
	if have == nil {
		return !reflect.ValueOf(stored).IsZero()
	}
	list, isList := after.([]any)
	for key, v := range have {
		_, had := was[key]
		_, has := now[key]
		switch {
		case isList && slices.ContainsFunc(list, func(e any) bool { return equal(e, v) }): // It has moved.
		case had && !has && !isList, remains(v, was[key], now[key]) && (had || !has):
			return true
		}
	}
	return false
}

// decoded returns the document of an encoded value, or nil if there is none.
func decoded(b []byte) any {
	doc, _ := codec.Document(b)
	return doc
}
