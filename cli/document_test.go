package cli

import (
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
)

// TestJSON_Exact checks that documents of all types survive a round trip through JSON.
func TestJSON_Exact(t *testing.T) {
	for _, doc := range []any{
		nil, true, int64(-7), uint64(math.MaxUint64), 2.0, 0.5, 1e300, math.Inf(-1), "a \"b\"\n\u2028<é", "no UTF-8 \xff", []byte{0, 1, 255},
		time.Date(2026, 12, 21, 8, 30, 0, 123456000, time.UTC), []any{}, []any{nil, []any{int64(1)}}, map[string]any{}, map[string]any{"b": int64(1), "a": []any{2.5}},
		map[int64]any{-1: "x", 2: nil}, map[uint64]any{math.MaxUint64: int64(1), 2: int64(2)}, map[string]any{"$time": "a field", "x": map[string]any{"$": 1.0}},
		map[string]any{"\xFF": "a key that is no text", "$é": map[string]any{"\xFE": nil}}, time.Date(290000, 2, 29, 1, 2, 3, 4000, time.UTC), time.Date(-4, 2, 29, 1, 2, 3, 0, time.UTC), math.Copysign(0, -1),
	} {
		text := display.JSON{Exact: true}.Append(nil, doc)
		back, err := parseDocument(text)
		require.NoError(t, err, "%s", text)
		assert.True(t, codec.Equal(doc, back), "%s: %v is not %v", text, back, doc)
	}
	nan, err := parseDocument(display.JSON{Exact: true}.Append(nil, math.NaN()))
	require.NoError(t, err)
	assert.True(t, codec.Equal(math.NaN(), nan))
	for _, bad := range []string{`{"$none": 1}`, `{"$time": "now"}`, `{"$numbered": {"x": 1}}`, `[1`, `[1,]`, `{"a":1,}`, `1 2`, `{"a":1,"a":2}`, `"\udc00"`, `"\\\ud800\u0041"`,
		`123456789012345678901`, `{"$time":"99999-02-30T00:00:00Z"}`, strings.Repeat("[", 300) + strings.Repeat("]", 300)} {
		_, err := parseDocument([]byte(bad))
		assert.Error(t, err, bad)
	}
	for _, good := range []string{`"\\ud800"`, `"\ud83c\udfb2"`, ` {"a" : [ ] } `} { // in the first string, only the backslash is escaped
		_, err := parseDocument([]byte(good))
		assert.NoError(t, err, good)
	}
}

// TestPretty checks that pretty wraps a document to the line width without changing its value.
func TestPretty(t *testing.T) {
	numbers := []any{}
	for i := range 100 {
		numbers = append(numbers, int64(i*1000))
	}
	doc := map[string]any{"numbers": numbers, "short": map[string]any{"a": int64(1)}, "by number": map[int64]any{1: strings.Repeat("x", 70), 2: []any{map[string]any{"a": numbers}}}}
	text := string(pretty(nil, doc, 0, 0))
	for line := range strings.Lines(text) {
		assert.LessOrEqual(t, utf8.RuneCountInString(line), lineWidth+10, line)
	}
	assert.Contains(t, text, `  "short": {"a": 1}`)
	back, err := parseDocument([]byte(text))
	require.NoError(t, err)
	want, err := parseDocument(display.JSON{}.Append(nil, doc))
	require.NoError(t, err)
	assert.True(t, codec.Equal(want, back), text)
}

// TestColumns checks that control characters in a player's name are not printed.
func TestColumns(t *testing.T) {
	var b strings.Builder
	c := newCall(&program{}, nil, &b, nil)
	table := columns{c: c, right: "r", cut: 20}
	table.row("heading that is longer")
	table.row("1", "\x1b[2Jann", "a long text that ends")
	table.row("10", "bob", "")
	table.flush()
	c.out.Flush()
	assert.Equal(t, "heading that is l...\n 1  ?[2Jann  a lo...\n10  bob\n", b.String())
}
