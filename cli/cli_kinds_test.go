//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// TestKinds_Renamed runs commands in an application that no longer lists the name under which the
// file stores its kind.
func TestKinds_Renamed(t *testing.T) {
	t.Parallel()
	named := func(name string, former ...string) savepoint.Kind[purse] {
		k := purses
		k.Name, k.FormerNames = name, former
		return k
	}
	upgraded := named("wallet")
	upgraded.Version = savepoint.V(1, 1, 0)
	for name, k := range map[string]savepoint.Kind[purse]{"once": named("wallet"), "twice": named("bag", "wallet"), "upgraded": upgraded} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "p.db")
			pay := func(s *savepoint.Store[purse]) { must(s.Append(t.Context(), "a", paid{Coins: 1})) }
			within(t, path, purses, pay)
			within(t, path, named("wallet", "purse"), pay)
			typed := []cli.Option{cli.Kind(k)}
			run := func(args ...string) string {
				t.Helper()
				code, out := runWith(t, typed, args...)
				assert.Zero(t, code, "%q: %s", args, out)
				return out
			}
			assert.Contains(t, run("verify", path), "verified 1 machine,")
			run("recover", path)
			if out := run("set", path, "a", "Coins=7", "-yes"); name == "upgraded" {
				assert.Contains(t, out, "stores the result as version 1.1.0")
			}
			run("recover", path, "a", "-to", "2", "-yes")
			run("migrate", path, "-yes")
			assert.Contains(t, run("export", path), `"kind":"`+k.Name+`"`)
			assert.Equal(t, []string{"a 1 Coins 0>1", "a 2 Coins 1>2", "a 3 Coins 2>7", "a 4 Coins 7>2"}, wholeLedger(t, typed, path, "Coins"))
		})
	}
}
