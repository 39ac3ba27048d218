//go:build slow

package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestHiddenIDs runs the commands on a file with HideIDs, first through the admin socket of its
// server and then on the closed file.
func TestHiddenIDs(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	machines := long.Pick(12, 300) // 300 is more than one page of a list.
	all := fmt.Sprint(machines, " machines")
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("keys", fmt.Appendf(nil, "1 %064x\n", 12345), 0o600))
	options := savepoint.Options{Encryption: encryption.File("keys"), HideIDs: true}
	serving := options
	serving.Admin = true
	db, err := savepoint.Open("games.db", &serving)
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, scores)
	require.NoError(t, err)
	for n := range 2 * machines {
		s.Go(t.Context(), fmt.Sprint("game-", n%machines), won{1})
	}
	require.NoError(t, db.Flush(t.Context()))

	program := []cli.Option{cli.Kind(scores), cli.Options(&options)}
	command := func(line string) (code int, stdout, stderr string) {
		var out, errs bytes.Buffer
		code = cli.Run(t.Context(), strings.Fields(line), nil, &out, &errs, program...)
		return code, out.String(), errs.String()
	}
	prints := func(line, want string, times int) string {
		t.Helper()
		code, out, errs := command(line)
		assert.Zero(t, code, "%s: %s", line, errs)
		assert.Equal(t, times, strings.Count(out, want), "%s: %q in\n%.500s", line, want, out)
		return out
	}
	reads := func() {
		t.Helper()
		prints("info games.db", fmt.Sprintf("score%10d ", machines), 1)
		prints("ls games.db", "game-", machines)
		prints("ls games.db score -since 1h -deleted", "game-", machines)
		prints("ls games.db -recent 3", "game-", 3)
		prints("show games.db game-7 -json", `"Points":2`, 1)
		prints("log games.db game-7", "won", 2)
		prints("query games.db -event won -n 5", "game-", 5)
		prints("tail games.db -n 5", "game-", 5)
		prints("stats games.db", all, 1)
		prints("check games.db", ": 0 corrupt", 1)
		prints("verify games.db", "verified "+all, 1)
		prints("learn games.db -yes", all, 1)
		prints("export games.db", `"event":"won"`, 2*machines)
		prints("keys ls games.db", "game-", 0)
		prints("backup games.db copy.db", all, 1)
		prints("ls copy.db", "game-", machines)
		for _, line := range []string{"ls games.db score -prefix game-1", "learn games.db -prefix game-1 -yes"} {
			code, _, errs := command(line)
			assert.Equal(t, 3, code, line)
			assert.Contains(t, errs, "prefix does not work with HideIDs", line)
		}
		get, end := served(t, "games.db", program...)
		assert.Contains(t, get("machines?where=Points%3D2"), `"id":"game-`)
		assert.Contains(t, get("machine?kind=score&id=game-7"), `"state":{"Points":2}`)
		assert.Zero(t, end())
	}
	reads()
	require.NoError(t, db.Close())
	reads()

	lines := prints("export games.db", `"event":"won"`, 2*machines)
	require.NoError(t, os.WriteFile("games.jsonl", []byte(lines), 0o600))
	for _, line := range []string{
		"scrub games.db", "import new.db games.jsonl", "migrate games.db -dry-run", "migrate games.db -yes",
		"recover games.db -dry-run", "recover games.db game-1 -to 1 -yes", "fork games.db game-2 again",
		"compact games.db game-3 -to 1", "compact games.db game-3 -undo", "redact games.db game-4 1 -actor -yes",
		"purge games.db again -yes", "vacuum games.db", "salvage games.db salvaged.db", "adopt copy.db -yes",
		"keys rotate games.db -keys keys -yes",
	} {
		code, out, errs := command(line)
		assert.Zero(t, code, "%s: %s%s", line, out, errs)
	}
	files, err := filepath.Glob("*.db")
	require.NoError(t, err)
	require.Len(t, files, 4)
	for _, file := range files {
		prints("verify "+file, "verified "+all, 1)
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		assert.False(t, bytes.Contains(b, []byte("game-1")), "%s shows an id", file)
	}
}
