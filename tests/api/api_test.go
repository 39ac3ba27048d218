package api_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

const (
	next    = "next.txt"   // additions that are not released yet
	except  = "except.txt" // released lines that no longer apply, each with its reason
	command = "SAVEPOINT_UPDATE=1 go test ./tests/api"
)

// TestPromises compares the public API of the root module with the lists.
func TestPromises(t *testing.T) {
	goNames := names(t, "../..")
	hold(t, "", slices.Concat(goNames, errorRelations(t, goNames), product(t)))
}

// TestPromises_Modules does the same for the other published modules, which requires compiling
// their dependencies.
func TestPromises_Modules(t *testing.T) {
	if os.Getenv("SAVEPOINT_UPDATE") == "" {
		long.Sweep(t)
	}
	for _, dir := range published(t) {
		t.Run(dir, func(t *testing.T) { hold(t, dir, names(t, filepath.Join("../..", dir))) })
	}
}

// published returns the directories of the modules, other than the root, that the Makefile
// publishes.
func published(t *testing.T) []string {
	m := regexp.MustCompile(`(?m)^PUBLISHED \?= \. (.+)$`).FindStringSubmatch(read(t, "../../Makefile"))
	require.NotNil(t, m, "the Makefile has no list PUBLISHED that begins with the root")
	return strings.Fields(m[1])
}

// hold compares a module's API with the lists, and updates next.txt if requested.
func hold(t *testing.T, dir string, have []string) {
	t.Helper()
	if dir != "protobuf" { // It is imported for its side effect, and exports nothing.
		require.NotEmpty(t, have)
	}
	all := lists(t)
	excepted := all[except]
	delete(all, except)
	promised := map[string]string{} // maps each line to its list
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, line := range all[name] {
			if moduleOf(t, line) == dir {
				promised[line] = name
			}
		}
	}
	if os.Getenv("SAVEPOINT_UPDATE") != "" {
		update(t, dir, have, all[next], promised)
		return
	}
	broken, unlisted := compare(promised, have)
	for _, line := range broken {
		if promised[line] == next {
			t.Errorf("gone or changed, and not released yet: %s\n\t%s lists what there is", line, command)
		} else if !slices.Contains(excepted, line) {
			t.Errorf("programs use this since %s, and it is gone or changed:\n\t%s\n%s\tAdd it back alongside the new one, and mark it Deprecated: see tests/api/doc_test.go",
				strings.TrimSuffix(promised[line], ".txt"), line, similar(line, unlisted))
		}
	}
	for _, line := range unlisted {
		t.Errorf("new, and not listed: %s\n\t%s lists it", line, command)
	}
	for _, line := range excepted {
		if moduleOf(t, line) == dir {
			assert.Contains(t, broken, line, "%s: the exception is none", except)
		}
	}
}

// compare returns the promised lines that are missing from have, and the lines of have that are in
// no list.
func compare(promised map[string]string, have []string) (broken, unlisted []string) {
	for _, line := range slices.Sorted(maps.Keys(promised)) {
		if !slices.Contains(have, line) {
			broken = append(broken, line)
		}
	}
	for _, line := range have {
		if promised[line] == "" {
			unlisted = append(unlisted, line)
		}
	}
	return broken, unlisted
}

var subject = regexp.MustCompile(`^\S+: (?:type|method \S+|\w+) [\w.-]+`)

// similar returns the lines that declare the same name as line, for use in a failure message.
func similar(line string, lines []string) (text string) {
	name := subject.FindString(line)
	for _, l := range lines {
		if name != "" && subject.FindString(l) == name {
			text += "\tnow: " + l + "\n"
		}
	}
	return text
}

// update rewrites next.txt. It keeps the lines of other modules, and adds the lines of this module
// that are in no released list.
func update(t *testing.T, dir string, have, listed []string, promised map[string]string) {
	var lines []string
	for _, line := range listed {
		if moduleOf(t, line) != dir {
			lines = append(lines, line)
		}
	}
	for _, line := range have {
		if list := promised[line]; list == "" || list == next {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	require.NoError(t, os.WriteFile(next, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// lists reads the lists in this directory. An exception without a reason above it is an error.
func lists(t *testing.T) map[string][]string {
	files, err := filepath.Glob("*.txt")
	require.NoError(t, err)
	all := map[string][]string{}
	for _, file := range files {
		reason := false
		for line := range strings.Lines(read(t, file)) {
			line = strings.TrimSpace(line)
			switch {
			case line == "":
				reason = false
			case strings.HasPrefix(line, "#"):
				reason = true
			default:
				assert.True(t, file != except || reason, "%s has no comment with the reason above %s", file, line)
				all[file] = append(all[file], line)
			}
		}
	}
	return all
}

// moduleOf returns the directory of the module that a line belongs to, or "" for the root.
func moduleOf(t *testing.T, line string) string {
	where, _, _ := strings.Cut(line, ":")
	of := ""
	for _, dir := range published(t) {
		if rest, ok := strings.CutPrefix(where, "savepoint/"+dir); ok && (rest == "" || rest[0] == '/') {
			of = dir
		}
	}
	return of
}

func read(t *testing.T, file string) string {
	b, err := os.ReadFile(filepath.FromSlash(file))
	require.NoError(t, err)
	return string(b)
}
