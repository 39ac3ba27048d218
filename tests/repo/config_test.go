package repo_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// TestConfig_Documented checks that each setting is documented in one place. docs/CONFIG.md has a
// row for each, with its variable, and no further rows. The comment of Preset names each preset. A
// database must open with the page's example file.
func TestConfig_Documented(t *testing.T) {
	inRoot(t)
	page := read(t, "docs/CONFIG.md")
	comments := optionComments(t)
	rows := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\| (?:`([A-Z_]+)`)? ?\\|").FindAllStringSubmatch(page, -1) {
		rows[m[1]] = m[2]
	}
	variables := map[string]string{}
	for _, key := range choices(t, trySetting(t, "?????????????????????????")) {
		variables[key] = ""
	}
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	fields := strings.Fields(new(savepoint.Options).Sources())
	for _, v := range bridge.Of(db).Variables() {
		variable, key, field := v[0], v[1], v[2]
		if key == "-" { // The variable is not a setting.
			continue
		}
		variables[key] = variable
		assert.Contains(t, comments["FromEnv"], variable)
		assert.Contains(t, fields, field)
	}
	assert.Equal(t, variables, rows)
	for key := range rows {
		assert.NotContains(t, fmt.Sprint(trySetting(t, key)), "unknown setting")
	}
	_, err = savepoint.Preset("?")
	for _, name := range choices(t, err) {
		assert.Contains(t, comments["Preset"], "- "+name+":")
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
		o, err := savepoint.FromFile(path, nil)
		require.NoError(t, err)
		assert.Contains(t, o.Sources(), path)
		db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), o)
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
}

// optionComments returns the comments of the functions that return Options, by name.
func optionComments(t *testing.T) map[string]string {
	comments := map[string]string{}
	for _, typ := range documented(t).Types {
		if typ.Name == "Options" {
			for _, f := range typ.Funcs {
				comments[f.Name] = f.Doc
			}
		}
	}
	return comments
}

// trySetting reads a file that sets key to 1.
func trySetting(t *testing.T, key string) error {
	path := filepath.Join(t.TempDir(), "savepoint.json")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "{%q: 1}", key), 0o600))
	_, err := savepoint.FromFile(path, nil)
	return err
}

// choices returns the names that an error offers in place of an unknown one.
func choices(t *testing.T, err error) []string {
	require.ErrorContains(t, err, "use one of ")
	_, list, _ := strings.Cut(err.Error(), "use one of ")
	return regexp.MustCompile(`[\w.]+`).FindAllString(list, -1)
}
