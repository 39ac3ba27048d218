package savepoint

import (
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/text/settings"
)

// TestConfig_Documented checks that each setting is documented in one place. A deprecated setting
// is named in the comments of FromFile and FromEnv, and a preset in the comment of Preset. For each
// other setting, docs/CONFIG.md has a row with its variable, and there are no further rows. A
// database must open with the page's example file.
func TestConfig_Documented(t *testing.T) {
	b, err := os.ReadFile("docs/CONFIG.md")
	require.NoError(t, err)
	page := string(b)
	rows := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\| (?:`([A-Z_]+)`)? ?\\|").FindAllStringSubmatch(page, -1) {
		rows[m[1]] = m[2]
	}
	variables := map[string]string{}
	for _, key := range fileOnly {
		variables[key] = ""
	}
	fromEnv := docComment(t, "options.go", "FromEnv")
	for _, s := range configurable {
		variables[s.key] = s.variable
		assert.Contains(t, fromEnv, s.variable)
		assert.Contains(t, slices.Collect((&Options{}).fieldNames()), s.field)
	}
	_, deprecated, _ := strings.Cut(docComment(t, "options.go", "FromFile"), "deprecated")
	for _, m := range regexp.MustCompile(`(?m)^ +- "([a-z_.]+)"`).FindAllStringSubmatch(deprecated, -1) {
		assert.Contains(t, variables, m[1])
		delete(variables, m[1])
	}
	assert.Equal(t, variables, rows)
	for key := range rows {
		_, err := configure(nil, []settings.Setting{{Key: key, Text: "1"}}, func(*settings.Setting) string { return "" })
		assert.NotContains(t, fmt.Sprint(err), "unknown setting")
	}
	for _, name := range presetNames() {
		assert.Contains(t, docComment(t, "options.go", "Preset"), "- "+name+":")
	}

	examples := regexp.MustCompile("(?s)```json\n(.*?)```").FindAllStringSubmatch(page, -1)
	require.NotEmpty(t, examples)
	for _, m := range examples {
		path := t.TempDir() + "/savepoint.json"
		text := regexp.MustCompile(`/mnt/[a-z/]+`).ReplaceAllStringFunc(m[1], func(old string) string {
			dir := filepath.ToSlash(t.TempDir())
			if isURL := strings.Contains(m[1], "file://"+old); isURL && filepath.VolumeName(dir) != "" {
				return "/" + dir
			}
			return dir
		})
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		o, err := FromFile(path, nil)
		require.NoError(t, err)
		assert.Contains(t, o.Sources(), path)
		db, err := Open(filepath.Join(t.TempDir(), "games.db"), o)
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
}

// docComment returns the doc comment of a function in a source file.
func docComment(t *testing.T, file, function string) string {
	t.Helper()
	parsed, err := parser.ParseFile(gotoken.NewFileSet(), file, nil, parser.ParseComments)
	require.NoError(t, err)
	for _, d := range parsed.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == function {
			return f.Doc.Text()
		}
	}
	t.Fatalf("%s has no function %s", file, function)
	return ""
}

func (o *Options) fieldNames() func(yield func(string) bool) {
	return func(yield func(string) bool) {
		o.fields()(func(name string, _ reflect.Value) bool { return yield(name) })
	}
}
