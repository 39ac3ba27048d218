package repo_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// drawn matches a seed that cannot be reproduced.
var drawn = regexp.MustCompile(`(?i)(seed\w*\b.*:?= *|NewPCG\(|NewSource\(|NewChaCha8\().*(UnixNano\(\)|\brand\.(Uint|Int)\w*\()`)

// unseeded matches a use of the global generator of math/rand/v2, or of crypto/rand.
var unseeded = regexp.MustCompile(`\brand\.(N|(Int|Uint|Float|Exp|Norm|Read)\w*|Perm|Shuffle|Text)\b`)

// TestHouse_Seeds checks that random tests and their support packages take their seeds from
// internal/test/long, so that all runs are alike and every failure can be reproduced. The swarm
// must not draw any number without a seed.
func TestHouse_Seeds(t *testing.T) {
	inRoot(t)
	assert.Regexp(t, drawn, "seed := uint64(time.Now().UnixNano())")
	assert.Regexp(t, drawn, "r := rand.New(rand.NewPCG(rand.Uint64(), 1))")
	assert.Regexp(t, unseeded, "fails := rand.IntN(40) == 0")
	files := 0
	for _, f := range source.Files(t) {
		helper := strings.HasPrefix(f.Path, "internal/test/") || strings.HasPrefix(f.Path, "tests/")
		if (!f.Test() && !helper) || f.Dir() == "internal/test/long" || f.Path == "tests/repo/seeds_test.go" {
			continue
		}
		files++
		text, err := os.ReadFile(f.Path)
		require.NoError(t, err)
		for line := range strings.Lines(string(text)) {
			if lower := strings.ToLower(line); strings.Contains(lower, "unixnano") || strings.Contains(lower, "rand.") { // the expression is slow
				assert.NotRegexp(t, drawn, line, "%s: take long.Seed or long.Seeds", f.Path)
				if f.Dir() == "internal/test/swarm" {
					assert.NotRegexp(t, unseeded, line, "%s: draw from world.rng or sourceFor", f.Path)
				}
			}
		}
	}
	assert.Greater(t, files, 100)
}
