//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/invariant"
)

// TestLearn learns rules from a running server without the types, and then uses the rules to find
// and repair a machine.
func TestLearn(t *testing.T) {
	path, db, s := live(t, savepoint.Options{})
	rules := path + ".json"
	var types []cli.Option
	wantText := func(code int, want string, args ...string) {
		t.Helper()
		var out strings.Builder
		assert.Equal(t, code, cli.Run(t.Context(), args, strings.NewReader(""), &out, &out, types...), out.String())
		assert.Contains(t, out.String(), want)
	}
	round := func(points int) {
		for i := range 12 {
			_, err := s.Append(t.Context(), fmt.Sprint("p", i), won{points * (1 + i)})
			require.NoError(t, err)
		}
	}
	wantText(3, "too few machines: found 1", "learn", path, "-rules", rules)
	assert.NoFileExists(t, rules)
	round(1)
	round(2)
	wantText(0, "`Points` never falls (6 machines)", "learn", path, "-rules", rules)
	wantText(2, "-yes", "learn", path, "-rules", rules)
	wantText(0, "from 12 machines", "learn", path, "-rules", rules, "-prefix", "p", "-yes")
	wantText(0, ".json\nsavepoint: warning: 12 machines are too few", "learn", path, "-rules", rules, "-prefix", "p", "-yes")
	wantText(0, "satisfy 1 rule", "check", path, "-rules", rules)

	round(-4)
	wantText(1, "and 2 more", "check", path, "-rules", rules)
	wantText(1, "these may be false alarms: 12 machines are too few", "check", path, "-rules", rules)
	_, out, _ := run(t, "check", path, "-rules", rules, "-json")
	var found []invariant.Violation
	require.NoError(t, json.Unmarshal([]byte(out), &found))
	assert.Len(t, found, 12)

	require.NoError(t, db.Close())
	wantText(3, "not overwriting it", "learn", path, "-rules", path, "-yes")
	wantText(3, "does not include the Go types", "learn", path, "-rules", rules, "-yes")
	wantText(3, "does not include the Go types", "check", path, "-rules", rules)
	types = []cli.Option{cli.Kind(scores)}
	wantText(0, "", "compact", path, "p0", "-to", "1")
	wantText(1, "/p0 at 3: `Points` never falls, but 'won' takes `Points` from 3 to -1", "check", path, "-rules", rules)

	require.NoError(t, os.WriteFile(rules, fmt.Appendf(nil, `{"kind": %q, "rules": [{"rule": %q}]}`, scores.Name, "`Points` is at least 0"), 0o600))
	wantText(0, "That state violates the rule that `Points` is at least 0", "recover", path, "p0", "-to", "3", "-rules", rules, "-dry-run")
	wantText(0, "takes back record 3.\nNothing", "recover", path, "p0", "-to", "2", "-rules", rules, "-dry-run")
}
