package jsonl

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestJSONReader_CountsLikeTheCodec checks that type tags do not count against the limit, so that
// every state that can be stored can be imported, and that nothing else escapes it.
func TestJSONReader_CountsLikeTheCodec(t *testing.T) {
	for text, values := range map[string]int{
		`[{},{"a":1}]`: 5,
		`[{"$time":"2025-07-22T00:00:00Z"},{"$bytes":""}]`: 3,
		`[{"$numbered":{"1":{"$float":"NaN"}}}]`:           4,
		`[{"$map":{"$map":{"$map":{"$time":1}}}}]`:         6,
		`[{"$a":{"$bytes":""},"b":1}]`:                     6,
	} {
		r := jsonReader{dialect: exportJSON, left: 100, perField: 100}
		_, err := r.parse([]byte(text))
		require.NoError(t, err, text)
		assert.Equal(t, values, 100-r.left, text)
	}
}

func TestParseDocument_EveryTruncation(t *testing.T) {
	const text = `{"a": [1, -2.5e3, true, null, {}], "b": {"$bytes": ""}, "c": "é\u00e9"}`
	for n := range len(text) {
		_, err := ParseDocument([]byte(text[:n]))
		assert.ErrorIs(t, err, ErrIncomplete, text[:n])
	}
}

func TestParseDocument_TyposAreNotTruncations(t *testing.T) {
	for _, text := range []string{`{"a":1,}`, `{"a":}`, `{"a",`, `{1`, `[1:`, `[1,,`, `[1}`} {
		_, err := ParseDocument([]byte(text))
		require.Error(t, err, text)
		assert.NotErrorIs(t, err, ErrIncomplete, text)
	}
}

// TestParseDocument_SharesNothing parses more strings than a parser remembers, between texts that
// fail in the middle of a list.
func TestParseDocument_SharesNothing(t *testing.T) {
	var got, want []any
	for n := range 2000 {
		if n%500 == 0 { // An error discards the parser.
			_, err := ParseDocument([]byte(`[1,[2,"stale",`))
			require.Error(t, err)
		}
		name := strings.Repeat("é", n%maxRecent) + strconv.Itoa(n)
		text := fmt.Appendf(nil, `[%d,{%q:[%[2]q,[]]},"\u0041"]`, n, name)
		given := string(text)
		doc, err := ParseDocument(text)
		require.NoError(t, err)
		require.Equal(t, given, string(text))
		clear(text)
		got = append(got, doc)
		want = append(want, []any{int64(n), map[string]any{name: []any{name, []any{}}}, "A"})
	}
	assert.Equal(t, want, got)
}

func TestLine_FieldsAndVersions(t *testing.T) {
	for fields, problem := range map[string]string{
		`"version":"1.2.3"`:                     "",
		`"Version":"1.2.3-beta.1"`:              "",
		`"version":"1.2"`:                       "use a version",
		`"version":"1.65536.3"`:                 "use a version",
		`"version":1.2`:                         "use a version",
		`"id":null`:                             `duplicate field "id"`,
		`"ID":"b"`:                              "duplicate fields",
		`"data":{"a":1,"a":2}`:                  `duplicate field "a"`,
		`"recorded_sum":null,"version":"1.2.3"`: "allowed only together",
	} {
		var l Line
		err := l.parse([]byte(`{"id":"a","event":"e",`+fields+`}`), LimitsOf(&savepoint.Options{}))
		if problem != "" {
			assert.ErrorContains(t, err, problem, fields)
		} else if assert.NoError(t, err, fields) {
			assert.Equal(t, PackVersion(savepoint.V(1, 2, 3)), l.Version)
		}
	}
}

func TestJSONReader_LimitPerField(t *testing.T) {
	list := func(n int) string { return "[" + strings.Repeat("{},", n-1) + "{}]" }
	for text, fits := range map[string]bool{
		`{"data":` + list(9) + `,"initial":` + list(9) + `}`:            true,
		`{"data":` + list(10) + `}`:                                     false,
		`{"data":{"_tail":` + list(20) + `}}`:                           true,
		`{"data":{"_tail":` + list(30) + `}}`:                           false,
		`{"a":` + list(9) + `,"b":` + list(9) + `,"c":` + list(9) + `}`: false,
	} {
		r := jsonReader{dialect: exportJSON, left: 25, perField: 10}
		_, err := r.parse([]byte(text))
		assert.Equal(t, fits, err == nil, "%s: %v", text, err)
	}
}

func TestLineLimits_StateWithTooManyValues(t *testing.T) {
	long.Sweep(t)
	line := `{"event":"_replaced","data":[` + strings.Repeat("[],", codec.MaxElements+1000) + `[]]}`
	_, err := LimitsOf(&savepoint.Options{}).appendFields(nil, []byte(line))
	assert.ErrorIs(t, err, savepoint.ErrTooLarge)
}

// TestJSON_Exact checks that documents of all types survive a round trip through JSON.
func TestJSON_Exact(t *testing.T) {
	for _, doc := range []any{
		nil, true, int64(-7), uint64(math.MaxUint64), 2.0, 0.5, 1e300, math.Inf(-1), "a \"b\"\n\u2028<é", "no UTF-8 \xff", []byte{0, 1, 255},
		time.Date(2026, 12, 21, 8, 30, 0, 123456000, time.UTC), []any{}, []any{nil, []any{int64(1)}}, map[string]any{}, map[string]any{"b": int64(1), "a": []any{2.5}},
		map[int64]any{-1: "x", 2: nil}, map[uint64]any{math.MaxUint64: int64(1), 2: int64(2)}, map[string]any{"$time": "a field", "x": map[string]any{"$": 1.0}},
		map[string]any{"\xFF": "a key that is no text", "$é": map[string]any{"\xFE": nil}}, time.Date(290000, 2, 29, 1, 2, 3, 4000, time.UTC), time.Date(-4, 2, 29, 1, 2, 3, 0, time.UTC), math.Copysign(0, -1),
	} {
		text := display.JSON{Exact: true}.Append(nil, doc)
		back, err := ParseDocument(text)
		require.NoError(t, err, "%s", text)
		assert.True(t, codec.Equal(doc, back), "%s: %v is not %v", text, back, doc)
	}
	nan, err := ParseDocument(display.JSON{Exact: true}.Append(nil, math.NaN()))
	require.NoError(t, err)
	assert.True(t, codec.Equal(math.NaN(), nan))
	for _, bad := range []string{`{"$none": 1}`, `{"$time": "now"}`, `{"$numbered": {"x": 1}}`, `[1`, `[1,]`, `{"a":1,}`, `1 2`, `{"a":1,"a":2}`, `"\udc00"`, "\"f\xFCnf\"", `"\\\ud800\u0041"`,
		`123456789012345678901`, `{"$time":"99999-02-30T00:00:00Z"}`, strings.Repeat("[", 300) + strings.Repeat("]", 300)} {
		_, err := ParseDocument([]byte(bad))
		assert.Error(t, err, bad)
	}
	for _, good := range []string{`"\\ud800"`, `"\ud83c\udfb2"`, ` {"a" : [ ] } `} { // in the first string, only the backslash is escaped
		_, err := ParseDocument([]byte(good))
		assert.NoError(t, err, good)
	}
}
