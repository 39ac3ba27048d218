package repo_test

import (
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

var (
	opensDatabase = regexp.MustCompile(`\b(?:savepoint\.Open(?:Context)?|handover\.Serve)\(.*`)
	// A database in memory or in a temporary directory belongs to a demonstration or a test.
	temporary = regexp.MustCompile(`savepoint\.Memory|filepath\.Join\(`)
)

// TestExamples_ReadEnvironment checks that the programs that users copy call FromEnv. Otherwise a
// server that is built from one ignores BACKUP_URL.
func TestExamples_ReadEnvironment(t *testing.T) {
	inRoot(t)
	texts := map[string]string{} // by example directory, package documentation or code block
	source.Walk(t, func(name string) {
		switch {
		case path.Base(name) == "doc.go":
			texts[name] = read(t, name)
		case strings.HasPrefix(name, "examples/") && path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go"):
			texts[path.Dir(name)] += read(t, name)
		}
	})
	for _, doc := range markdown(t) {
		for i, block := range strings.Split(read(t, doc), "```") {
			if i%2 == 1 {
				texts[doc+": "+block] = block
			}
		}
	}
	checked := 0
	for where, text := range texts {
		for _, call := range opensDatabase.FindAllString(text, -1) {
			if !temporary.MatchString(call) {
				assert.True(t, strings.Contains(text, "savepoint.FromEnv("), "%.60q: %s needs options from FromEnv", where, call)
				assert.NotContains(t, call, ", nil)", "%.60q: pass the result of FromEnv", where)
				checked++
			}
		}
	}
	assert.Greater(t, checked, 10)
}
