package savepoint

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestConfig_Documented checks that docs/CONFIG.md has a row for each setting, with its variable,
// and no other rows. Its example files must cover all settings and be readable, and a database must
// open with the first one.
func TestConfig_Documented(t *testing.T) {
	b, err := os.ReadFile("docs/CONFIG.md")
	require.NoError(t, err)
	text := string(b)
	rows := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\| (?:`([A-Z_]+)`)? ?\\|").FindAllStringSubmatch(text, -1) {
		if slices.ContainsFunc(configurable, func(s setting) bool { return s.key == m[1] }) {
			rows[m[1]+" "+m[2]] = true
		}
	}
	for _, s := range configurable {
		assert.True(t, rows[s.key+" "+s.variable], "%s, %s", s.key, s.variable)
		assert.Contains(t, slices.Collect((&Options{}).fieldNames()), s.field)
	}
	assert.Len(t, rows, len(configurable))

	var all string
	for _, m := range regexp.MustCompile("(?s)```json\n(.*?)```").FindAllStringSubmatch(text, -1) {
		path := t.TempDir() + "/savepoint.json"
		require.NoError(t, os.WriteFile(path, []byte(strings.Replace(m[1], "/mnt/backup", filepath.ToSlash(t.TempDir()), 1)), 0o600))
		o, err := FromFile(path, nil)
		require.NoError(t, err)
		assert.Contains(t, o.Sources(), path)
		all += m[1]
		if !strings.Contains(m[1], "key_file") && !strings.Contains(m[1], "s3://") { // Neither exists here.
			db, err := Open(filepath.Join(t.TempDir(), "games.db"), o)
			require.NoError(t, err)
			require.NoError(t, db.Close())
		}
	}
	for _, s := range configurable {
		assert.Contains(t, all, `"`+s.key[strings.Index(s.key, ".")+1:]+`"`)
	}
	for name := range presets {
		assert.Contains(t, text, "| `"+name+"` |")
		assert.Contains(t, presetNames(), name)
	}
}

func (o *Options) fieldNames() func(yield func(string) bool) {
	return func(yield func(string) bool) {
		o.fields()(func(name string, _ reflect.Value) bool { return yield(name) })
	}
}
