package term_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
)

// TestPretty checks that Pretty wraps a document to the line width without changing its value.
func TestPretty(t *testing.T) {
	numbers := []any{}
	for i := range 100 {
		numbers = append(numbers, int64(i*1000))
	}
	doc := map[string]any{"numbers": numbers, "short": map[string]any{"a": int64(1)}, "by number": map[int64]any{1: strings.Repeat("x", 70), 2: []any{map[string]any{"a": numbers}}}}
	text := string(term.Pretty(nil, doc, 0, 0))
	for line := range strings.Lines(text) {
		assert.LessOrEqual(t, utf8.RuneCountInString(line), term.Width+10, line)
	}
	assert.Contains(t, text, `  "short": {"a": 1}`)
	back, err := jsonl.ParseDocument([]byte(text))
	require.NoError(t, err)
	want, err := jsonl.ParseDocument(display.JSON{}.Append(nil, doc))
	require.NoError(t, err)
	assert.True(t, codec.Equal(want, back), text)
}
