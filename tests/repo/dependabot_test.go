package repo_test

import (
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// TestHouse_Dependabot checks that Dependabot updates every module.
func TestHouse_Dependabot(t *testing.T) {
	inRoot(t)
	var modules, listed []string
	source.Walk(t, func(name string) {
		if path.Base(name) == "go.mod" {
			modules = append(modules, path.Dir("/"+name))
		}
	})
	for _, match := range regexp.MustCompile(`(?m)^ +- (/\S*)$`).FindAllStringSubmatch(read(t, ".github/dependabot.yml"), -1) {
		listed = append(listed, match[1])
	}
	assert.ElementsMatch(t, modules, listed, "update the directories in .github/dependabot.yml")
}
