package safename

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestPath uses IDs that file systems reject, treat as equal, or interpret as a different
// directory. Each must get a path of its own.
func TestPath(t *testing.T) {
	ids := []string{"g-1", "G-1", "g_1", "..", "../../etc/passwd", ".", "con", "nul.txt", `a\b`, "a/b", "a%2Fb", "a b", "a ", "é", "e\u0301", "\xff", "*?<>|:\"",
		strings.Repeat("x", 255), strings.Repeat("x", 254), strings.Repeat("x", 254) + "y", strings.Repeat("ü", 127)}
	safe := regexp.MustCompile(`^[a-z0-9%_A-F-]{1,120}/[0-9a-f]{2}/[a-z0-9%_A-F-]{1,120}$`)
	seen := map[string]string{}
	for _, id := range ids {
		for _, kind := range []string{"game", "Game", "a/b", "aux", "lpt9"} {
			p := Path(kind, id)
			assert.Regexp(t, safe, p)
			assert.NotRegexp(t, `(^|/)(con|prn|aux|nul|com[0-9]|lpt[0-9])(/|$)`, p, "Windows has no such files")
			require.Empty(t, seen[strings.ToLower(p)], "%q has the path of another machine", id)
			seen[strings.ToLower(p)] = id
		}
	}
}
