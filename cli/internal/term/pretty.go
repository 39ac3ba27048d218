package term

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
)

// Pretty appends the document v to dst as indented JSON, keeping each value on one line if it fits.
// indent is the indentation of the current line, and used is the number of columns that the line
// already has.
func Pretty(dst []byte, v any, indent, used int) []byte {
	f := display.JSON{Wide: true}
	one := f.Append(nil, v)
	if used+len(one) < Width {
		return append(dst, one...)
	}
	inner := append([]byte("\n"), strings.Repeat(" ", indent+2)...)
	end := inner[:len(inner)-2]
	if doc, ok := v.(savepoint.Doc); ok {
		v = map[string]any(doc)
	}
	switch v := v.(type) {
	case []any:
		if plain(v) {
			return fillLines(dst, v, indent, used)
		}
		dst = append(dst, '[')
		for i, e := range v {
			dst = Pretty(append(display.JSON{}.Comma(dst, i), inner...), e, indent+2, indent+2)
		}
		return append(append(dst, end...), ']')
	case map[string]any:
		return prettyFields(dst, v, indent, func(k string) string { return k })
	case map[int64]any:
		return prettyFields(dst, v, indent, func(k int64) string { return strconv.FormatInt(k, 10) })
	}
	return append(dst, one...)
}

// plain reports whether a list contains only scalar values.
func plain(list []any) bool {
	return !slices.ContainsFunc(list, func(v any) bool {
		switch v.(type) {
		case nil, bool, int64, uint64, float64, string, display.Number, time.Time:
			return false
		}
		return true
	})
}

// fillLines appends a list with as many elements in each line as fit.
func fillLines(dst []byte, list []any, indent, used int) []byte {
	dst, used = append(dst, '['), used+1
	for i, v := range list {
		one := display.JSON{}.Append(nil, v)
		switch {
		case i == 0:
		case used+2+len(one) < Width:
			dst, used = append(dst, ", "...), used+2
		default:
			dst = append(append(dst, ",\n"...), strings.Repeat(" ", indent+2)...)
			used = indent + 2
		}
		dst, used = append(dst, one...), used+len(one)
	}
	return append(dst, ']')
}

func prettyFields[K string | int64](dst []byte, m map[K]any, indent int, text func(K) string) []byte {
	f := display.JSON{Wide: true}
	inner := "\n" + strings.Repeat(" ", indent+2)
	dst = append(dst, '{')
	for i, k := range slices.Sorted(maps.Keys(m)) {
		dst = append(display.JSON{}.Comma(dst, i), inner...)
		from := len(dst)
		dst = f.Key(dst, text(k))
		dst = Pretty(dst, m[k], indent+2, indent+2+len(dst)-from)
	}
	return append(append(dst, inner[:len(inner)-2]...), '}')
}
