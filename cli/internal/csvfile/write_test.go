package csvfile

import (
	"bufio"
	"encoding/csv"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/display"
)

func TestCell(t *testing.T) {
	for _, c := range []struct {
		value any
		want  string
	}{
		{nil, ""},
		{true, "true"},
		{int64(-5), "-5"},
		{int64(-999_999_999_999_999), "-999999999999999"},
		{int64(-1_000_000_000_000_001), "'-1000000000000001"},
		{uint64(math.MaxUint64), "'18446744073709551615"},
		{display.Number("-0.00123456789012345"), "-0.00123456789012345"},
		{display.Number("12345678.90123456"), "'12345678.90123456"},
		{-2500000.5, "-2500000.5"},
		{0.0, "0"},
		{1e300, "1e+300"},
		{math.Inf(-1), "'-Inf"},
		{time.Date(2026, 3, 1, 0, 30, 5, 999, time.FixedZone("", 3600)), "2026-02-28 23:30:05"},
		{time.Time{}, ""},
		{[]byte{0xf8}, "'+A=="},
		{map[string]any{"=a": []any{int64(-1), "b;=c"}}, `{"=a":[-1,"b;'=c"]}`},

		{"Zoë 李", "Zoë 李"},
		{"a=b, -c", "a=b, -c"},
		{"120", "120"},
		{"007", "'007"},
		{"12e345", "'12e345"},
		{"765611979602879", "765611979602879"},
		{"7656119796028793", "'7656119796028793"},
		{"'a", "''a"},
		{"=1+1", "'=1+1"},
		{"-5", "'-5"},
		{"@a", "'@a"},
		{"＝1", "'＝1"},
		{" \u00a0\u200b+1", "' \u00a0\u200b+1"},
		{"\t=1", "'\t'=1"},
		{"a; \"=1", "a;' \"=1"},
		{"a\r\n=1\nb", "a\r\n'=1\nb"},
		{"a,=1\nb,=1, c", "a,=1\nb,'=1, c"},
		{"a\n", "a\n "},
		{"\x00=1\x1b\xff", `\u0000=1\u001b` + "\ufffd"},
	} {
		assert.Equal(t, c.want, cell(c.value), "%#v", c.value)
	}
}

func TestWriter(t *testing.T) {
	var b strings.Builder
	out := bufio.NewWriter(&b)
	w := NewWriter(out, []any{"=name"})
	w.Row([]any{nil})
	w.Row([]any{"a \"b\",\nc"})
	require.NoError(t, out.Flush())
	assert.Equal(t, "\ufeff'=name\n\"\"\n\"a \"\"b\"\",\nc\"\n", b.String())
}

func line(t *testing.T, values ...any) string {
	var b strings.Builder
	out := bufio.NewWriter(&b)
	NewWriter(out, values)
	require.NoError(t, out.Flush())
	return strings.TrimSuffix(strings.TrimPrefix(b.String(), "\ufeff"), "\n")
}

func TestWriter_Quotes(t *testing.T) {
	assert.Equal(t, "\"a;b\",\"a\tb\",\" a\",-5,,a b", line(t, "a;b", "a\tb", " a", int64(-5), nil, "a b"))
	assert.Equal(t, `-5,"1+cmd|'x'!A0","3"`, line(t, int64(-5), "1+cmd|'x'!A0", int64(3)))
}

// splitLine splits a line as a spreadsheet does: a quote counts only at the start of a cell.
func splitLine(line, separators string) (cells []string) {
	cell, atStart, quoted := "", true, false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case quoted && strings.HasPrefix(line[i:], `""`):
			cell, i = cell+`"`, i+1
		case c == '"' && (quoted || atStart):
			quoted = !quoted
		case !quoted && strings.IndexByte(separators, c) >= 0:
			cells, cell, atStart = append(cells, cell), "", true
			continue
		default:
			cell += string(c)
		}
		atStart = false
	}
	return append(cells, cell)
}

// TestWriter_NoFormula writes all short texts of the special characters, and reads each line by itself.
func TestWriter_NoFormula(t *testing.T) {
	texts := []string{""}
	for i := 0; len(texts[i]) < 4; i++ {
		for _, c := range "a=\",;\t\n " {
			texts = append(texts, texts[i]+string(c))
		}
	}
	for _, s := range texts {
		row := line(t, s, s, "a,=1,a")
		read, err := csv.NewReader(strings.NewReader(row)).Read()
		require.NoError(t, err)
		require.Equal(t, []string{text(s), text(s), "a,=1,a"}, read)
		for _, separators := range []string{",", ";", "\t", ",;\t"} {
			for l := range strings.Lines(row) {
				for _, c := range splitLine(l, separators) {
					require.False(t, strings.HasPrefix(strings.TrimLeft(c, " "), "="), "%q split at %q", row, separators)
				}
			}
		}
	}
}
