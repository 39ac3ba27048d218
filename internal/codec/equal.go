package codec

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Equal reports whether two documents are equal. Times are compared by instant, and int64 and
// uint64 by value. NaN equals NaN, 0.0 equals -0.0, and an empty map[string]any equals an empty
// map[int64]any. An integer never equals a float (1 is not 1.0), a string never equals bytes, and
// nil equals only nil. Values that are not documents are normalized first; a value that cannot be
// normalized equals nothing.
func Equal(a, b any) bool {
	switch a := a.(type) {
	case nil:
		if b == nil {
			return true
		}
	case bool:
		if b, ok := b.(bool); ok {
			return a == b
		}
	case int64:
		if b, ok := b.(int64); ok {
			return a == b
		}
		if b, ok := b.(uint64); ok {
			return a >= 0 && uint64(a) == b
		}
	case uint64:
		if b, ok := b.(uint64); ok {
			return a == b
		}
		if b, ok := b.(int64); ok {
			return b >= 0 && uint64(b) == a
		}
	case float64:
		if b, ok := b.(float64); ok {
			return a == b || (math.IsNaN(a) && math.IsNaN(b))
		}
	case string:
		if b, ok := b.(string); ok {
			return a == b
		}
	case []byte:
		if b, ok := b.([]byte); ok && (a == nil) == (b == nil) {
			return bytes.Equal(a, b)
		}
	case time.Time:
		if b, ok := b.(time.Time); ok {
			return a.Equal(b)
		}
	case []any:
		if b, ok := b.([]any); ok && a != nil && b != nil {
			if len(a) != len(b) {
				return false
			}
			for i := range a {
				if !Equal(a[i], b[i]) {
					return false
				}
			}
			return true
		}
	case map[string]any:
		if b, ok := b.(map[string]any); ok && a != nil && b != nil {
			return equalMaps(a, b)
		}
		if b, ok := b.(map[int64]any); ok && a != nil && b != nil {
			return len(a) == 0 && len(b) == 0
		}
	case map[int64]any:
		if b, ok := b.(map[int64]any); ok && a != nil && b != nil {
			return equalMaps(a, b)
		}
		if b, ok := b.(map[string]any); ok && a != nil && b != nil {
			return len(a) == 0 && len(b) == 0
		}
	case map[uint64]any:
		if b, ok := b.(map[uint64]any); ok && a != nil && b != nil {
			return equalMaps(a, b)
		}
	}
	if isNormal(a) && isNormal(b) {
		return false
	}
	a, errA := Normalize(a)
	b, errB := Normalize(b)
	return errA == nil && errB == nil && Equal(a, b)
}

// Diff returns up to limit lines in a stable order, each with the path of a difference between two
// documents and both values: `players[2].score: 5 != 7`. It returns nil if Equal(a, b), or if limit
// is below 1. Values that are not documents are normalized first.
func Diff(a, b any, limit int) []string {
	d := differ{limit: limit}
	d.compare("", a, b)
	return d.lines
}

func equalMaps[K comparable](a, b map[K]any) bool {
	if len(a) != len(b) {
		return false
	}
	for k, x := range a {
		y, ok := b[k]
		if !ok || !Equal(x, y) {
			return false
		}
	}
	return true
}

// isNormal reports whether v has one of the document types, regardless of its elements.
func isNormal(v any) bool {
	switch v := v.(type) {
	case nil, bool, int64, uint64, float64, string, time.Time:
		return true
	case []byte:
		return v != nil
	case []any:
		return v != nil
	case map[string]any:
		return v != nil
	case map[int64]any:
		return v != nil
	case map[uint64]any:
		return isLarge(v)
	}
	return false
}

type differ struct {
	limit int
	lines []string
}

// absent stands for a map entry or list element that is missing from one of the two documents that
// Diff compares.
type absent struct{}

func (d *differ) compare(path string, a, b any) {
	if len(d.lines) >= d.limit || (a != (absent{}) && b != (absent{}) && Equal(a, b)) {
		return
	}
	a, b = normal(a), normal(b)
	switch x := a.(type) {
	case map[string]any:
		if y, ok := b.(map[string]any); ok {
			compareMaps(d, path, x, y, fieldpath.Join)
			return
		}
	case map[int64]any:
		if y, ok := b.(map[int64]any); ok {
			compareMaps(d, path, x, y, func(path string, k int64) string { return fmt.Sprintf("%s[%d]", path, k) })
			return
		}
	case map[uint64]any:
		if y, ok := b.(map[uint64]any); ok {
			compareMaps(d, path, x, y, func(path string, k uint64) string { return fmt.Sprintf("%s[%d]", path, k) })
			return
		}
	case []any:
		if y, ok := b.([]any); ok {
			for i := range max(len(x), len(y)) {
				var v, w any = absent{}, absent{}
				if i < len(x) {
					v = x[i]
				}
				if i < len(y) {
					w = y[i]
				}
				d.compare(fmt.Sprintf("%s[%d]", path, i), v, w)
				if len(d.lines) >= d.limit {
					return
				}
			}
			return
		}
	}
	if path == "" {
		path = "(value)"
	}
	left, right := brief(a), brief(b)
	if left == right { // both are shortened, or they differ in type only
		left, right = fmt.Sprintf("%s (%T)", left, a), fmt.Sprintf("%s (%T)", right, b)
	}
	d.lines = append(d.lines, fmt.Sprintf("%s: %s != %s", path, left, right))
}

// normal returns v as a document, or v itself if it cannot be one.
func normal(v any) any {
	if v == (absent{}) || isNormal(v) {
		return v
	}
	if n, err := Normalize(v); err == nil {
		return n
	}
	return v
}

func compareMaps[K cmp.Ordered](d *differ, path string, a, b map[K]any, sub func(string, K) string) {
	keys := slices.Collect(maps.Keys(a))
	for k := range b {
		if _, ok := a[k]; !ok {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for _, k := range keys {
		var v, w any = absent{}, absent{}
		if x, ok := a[k]; ok {
			v = x
		}
		if x, ok := b[k]; ok {
			w = x
		}
		d.compare(sub(path, k), v, w)
		if len(d.lines) >= d.limit {
			return
		}
	}
}

// brief formats a value in at most about 80 bytes.
func brief(v any) string {
	switch v := v.(type) {
	case absent:
		return "(absent)"
	case nil:
		return "nil"
	case string:
		if len(v) > 60 {
			return fmt.Sprintf("%q... (%d bytes)", v[:48], len(v))
		}
		return strconv.Quote(v)
	case float64:
		s := strconv.FormatFloat(v, 'g', -1, 64)
		if v == math.Trunc(v) && !math.IsInf(v, 0) && !strings.ContainsAny(s, ".e") {
			s += ".0"
		}
		return s
	case []byte:
		if len(v) > 24 {
			return fmt.Sprintf("0x%x... (%d bytes)", v[:20], len(v))
		}
		return fmt.Sprintf("0x%x", v)
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case []any:
		return fmt.Sprintf("(array of %d)", len(v))
	case map[string]any:
		return fmt.Sprintf("(map of %d)", len(v))
	case map[int64]any:
		return fmt.Sprintf("(map of %d)", len(v))
	case map[uint64]any:
		return fmt.Sprintf("(map of %d)", len(v))
	}
	s := fmt.Sprint(v)
	if len(s) > 60 {
		s = string(bytes.ToValidUTF8([]byte(s[:48]), nil)) + "..."
	}
	return s
}
