//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli"
)

// printed runs a command that must succeed, and returns its standard output and standard error.
func printed(t *testing.T, stdin string, args ...string) (stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &errs), "%v: %s", args, &errs)
	return out.String(), errs.String()
}

func TestOutput_ControlCharacters(t *testing.T) {
	const id, text = "g\u202e1", "a\u009b31m\u202e\u2067\u200fz"
	line, err := json.Marshal(map[string]any{"kind": "k\u202e", "id": id, "event": "update", "actor": text, "data": map[string]any{"Set": map[string]any{text: text}}})
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "x.db")
	printed(t, string(line), "import", path)
	requireEscaped := func(args ...string) string {
		out, errs := printed(t, "", args...)
		require.False(t, strings.ContainsFunc(out+errs, func(r rune) bool {
			return r != '\n' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r))
		}), "%v printed %+q", args, out+errs)
		return out
	}
	for _, args := range [][]string{{"ls", path}, {"log", path, id}, {"show", path, id}, {"show", path, id, "-diff", "0"}, {"query", path}, {"stats", path}, {"info", path}} {
		assert.Contains(t, requireEscaped(args...), `\u202e`, args)
		assert.True(t, json.Valid([]byte(requireEscaped(append(args, "-json")...))), args)
	}

	// Escaping does not change the values in JSON.
	copied := filepath.Join(t.TempDir(), "copy.db")
	printed(t, requireEscaped("export", path), "import", copied)
	var records []struct{ ID, Actor string }
	require.NoError(t, json.Unmarshal([]byte(requireEscaped("log", copied, id, "-json")), &records))
	assert.Equal(t, []struct{ ID, Actor string }{{id, text}}, records)
}

func TestLog_LongNamesHideNoEvent(t *testing.T) {
	id, actor := strings.Repeat("i", 120), strings.Repeat("a", 120)
	const move = `{"id":%q,"event":"update","actor":%q,"data":{"Set":{"card":%q}}}` + "\n"
	path := filepath.Join(t.TempDir(), "x.db")
	printed(t, fmt.Sprintf(move+move, id, actor, "ace", id, "north", "king"), "import", path)
	for _, args := range [][]string{{"log", path, id}, {"query", path}} {
		out, _ := printed(t, "", args...)
		assert.Contains(t, out, actor+`  {"Set":{"card":"ace"}}`)
		assert.Contains(t, out, `north  {"Set":{"card":"king"}}`)
	}
}
