package mapping_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli/internal/mapping"
)

func TestReadFile_LocatesErrors(t *testing.T) {
	path := filepath.Join(t.TempDir(), "map.json")
	for text, want := range map[string]string{
		"\n\n\n{\"id\":\n1}":          "line 5: id has the wrong type (number)",
		`{"events":[{"actor":true}]}`: "line 1: events.actor has the wrong type (bool)",
		`{"events":[1]}`:              "line 1: events has the wrong type (number)",
		`{"types":{"A/b":1}}`:         "line 1: types has the wrong type (number)",
		"\n[]":                        "line 2: the mapping has the wrong type (array)",
		"{\"id\":\"\\u\"\n\n}":        "line 1: invalid JSON",
		"{\"id\":\"a\",\n}":           "line 2: invalid JSON",
		"{\n\"kinds\":1}":             `line 2: unknown field "kinds"`,
		"{}\n}\n\n\n":                 "line 2: unexpected text after the last }",
		`{"id":"a",`:                  "unexpected end of JSON",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := mapping.ReadFile(path)
		assert.ErrorContains(t, err, want, "%q", text)
	}
}
