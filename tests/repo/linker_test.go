package repo_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// If any linked function looks up a method by a name that is not a constant, the linker keeps all
// exported methods of the program. It marks such functions in its list of dependencies.
func TestLinker_DropsUnusedMethods(t *testing.T) {
	long.Sweep(t)
	inRoot(t)
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-dumpdep", "-o", filepath.Join(t.TempDir(), "program"), "./examples/quickstart")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%.2000s", out)
	require.True(t, strings.Contains(string(out), "savepoint.Open"), "the linker has listed the dependencies")
	var culprits []string
	for line := range strings.Lines(string(out)) {
		if _, to, _ := strings.Cut(line, " -> "); strings.Contains(to, "<ReflectMethod>") {
			culprits = append(culprits, to)
		}
	}
	assert.Empty(t, culprits)
}
