package display

import (
	"bytes"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A Document is a stored document together with its readable form.
type Document struct{ Stored, Text any }

// Diff is like [codec.Diff] for the readable forms of a and b. Where two values have the same text
// but different bytes, as with a String method that returns a summary, it reports the bytes, so
// that no difference is hidden. Byte strings that are mostly equal, such as the squares of a
// board, are compared byte by byte.
func Diff(a, b Document, limit int) []string {
	a, b = Document{plain(a.Stored), plain(a.Text)}, Document{plain(b.Stored), plain(b.Text)}
	x, y := distinguish(a, b)
	return codec.Diff(x, y, limit)
}

// distinguish returns the readable forms of a and b, prepared for comparison. Wherever two values
// have equal text but different stored bytes, it substitutes the bytes for the text.
func distinguish(a, b Document) (x, y any) {
	switch stored := a.Stored.(type) {
	case []byte:
		other, ok := b.Stored.([]byte)
		if ok && !bytes.Equal(stored, other) && codec.Equal(a.Text, b.Text) {
			return stored, other
		}
		if _, raw := a.Text.([]byte); ok && raw && isMostlyEqual(stored, other) {
			return byteList(stored), byteList(other)
		}
	case []any:
		if other, ok := b.Stored.([]any); ok {
			x, y := slices.Clone(a.Text.([]any)), slices.Clone(b.Text.([]any))
			for i := range min(len(x), len(y)) {
				x[i], y[i] = distinguish(Document{stored[i], x[i]}, Document{other[i], y[i]})
			}
			return x, y
		}
	case map[string]any:
		return distinguishMaps(stored, a, b)
	case map[int64]any:
		return distinguishMaps(stored, a, b)
	case map[uint64]any:
		return distinguishMaps(stored, a, b)
	}
	return a.Text, b.Text
}

// hasBytes reports whether a document contains a byte string.
func hasBytes(v any) bool {
	switch v := v.(type) {
	case []byte:
		return true
	case []any:
		return slices.ContainsFunc(v, hasBytes)
	case map[string]any:
		return entryHasBytes(v)
	case map[int64]any:
		return entryHasBytes(v)
	case map[uint64]any:
		return entryHasBytes(v)
	}
	return false
}

func entryHasBytes[K comparable](m map[K]any) bool {
	for _, v := range m {
		if hasBytes(v) {
			return true
		}
	}
	return false
}

// isMostlyEqual reports whether a and b have the same length and differ in some of their bytes, but
// in fewer than half.
func isMostlyEqual(a, b []byte) bool {
	if len(a) != len(b) {
		return false
	}
	differing := 0
	for i := range a {
		if a[i] != b[i] {
			differing++
		}
	}
	return differing > 0 && 2*differing < len(a)
}

func byteList(b []byte) []any {
	list := make([]any, len(b))
	for i, e := range b {
		list[i] = int64(e)
	}
	return list
}

func distinguishMaps[K comparable](stored map[K]any, a, b Document) (any, any) {
	other, ok := b.Stored.(map[K]any)
	if !ok {
		return a.Text, b.Text
	}
	x, y := maps.Clone(a.Text.(map[K]any)), maps.Clone(b.Text.(map[K]any))
	for k, v := range stored {
		if w, ok := other[k]; ok {
			x[k], y[k] = distinguish(Document{v, x[k]}, Document{w, y[k]})
		}
	}
	return x, y
}
