package savepoint_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestProfiles_Ledger runs the commands under "Trace an exploit" in docs/ECONOMY.md, without the
// game's types. The ledger must reveal the exploit, and add up to the gold that the players own.
func TestProfiles_Ledger(t *testing.T) {
	long.Sweep(t)
	for _, program := range []string{"sh", "sqlite3"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	page, err := os.ReadFile("docs/ECONOMY.md")
	require.NoError(t, err)
	_, script, _ := strings.Cut(strings.ReplaceAll(string(page), "\r", ""), "```sh\n")
	script, _, _ = strings.Cut(script, "```")

	dir := t.TempDir()
	out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", dir, "./cmd/savepoint").CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Chdir(dir)

	ctx, w := openWorld("world.db")
	w.exploit(ctx)
	w.loot(ctx, "p3", Looted{Chest: "attic", Gold: 7})
	require.NoError(t, w.rename(ctx, "p1", "Ann"))
	_, err = w.profiles.Delete(ctx, "p3")
	require.NoError(t, err)
	require.NoError(t, w.db.Close())

	out, err = exec.Command("sh", "-ec", script).CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.Equal(t, []string{
		"2026-09-01|looted|100",
		"2026-09-02|_deleted|-7",
		"2026-09-02|looted|1507",
		"2026-09-02|trade|0",
		"p1|1600",
		"p3|0",
	}, strings.Fields(string(out)))
}
