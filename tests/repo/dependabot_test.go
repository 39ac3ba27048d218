package repo_test

import (
	"path"
	"regexp"
	"strings"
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

// TestHouse_DependabotGroups checks that each update of a dependency belongs to exactly one group.
// Without a group, each module gets a pull request of its own, which cannot pass alone.
func TestHouse_DependabotGroups(t *testing.T) {
	inRoot(t)
	groups := regexp.MustCompile(`(?m)^ {6}[a-z-]+:\n( {8}.*\n)+`).FindAllString(read(t, ".github/dependabot.yml"), -1)
	lists := func(group, key, name string) bool {
		return regexp.MustCompile(` ` + key + `: \[.*('\*'|` + regexp.QuoteMeta(name) + `)`).MatchString(group)
	}
	for _, name := range []string{"go.etcd.io/bbolt", "golang.org/x/sys"} {
		matching := map[bool]int{} // by whether the group is for security updates
		for _, group := range groups {
			if lists(group, "patterns", name) && !lists(group, "exclude-patterns", name) {
				matching[strings.Contains(group, "applies-to: security-updates")]++
			}
		}
		assert.Equal(t, map[bool]int{false: 1, true: 1}, matching, name)
	}
}
