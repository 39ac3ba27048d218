//go:build slow

package cli_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// A reading is a command line that must not change db/games.db, with its exit status.
type reading struct {
	args string
	code int
}

// readings lists, for every command, the ways to run it that only read. A command that is not
// confirmed counts as one. The list is empty for a command that always writes, or takes no file.
var readings = map[string][]reading{
	"info":             {{"db/games.db", 0}},
	"ls":               {{"db/games.db", 0}, {"db/games.db -recent 3", 0}},
	"show":             {{"db/games.db p1", 0}, {"db/games.db p1 -at 1", 0}, {"db/games.db p1 -diff 1", 0}},
	"log":              {{"db/games.db p1", 0}},
	"query":            {{"db/games.db -event won", 0}},
	"tail":             {{"db/games.db", 0}},
	"stats":            {{"db/games.db", 0}, {"db/games.db p1", 0}},
	"page":             {{"db/games.db", 0}},
	"check":            {{"db/games.db", 0}, {"db/games.db -rules rules.json", 0}},
	"scrub":            {{"db/games.db", 0}},
	"verify":           {{"db/games.db", 0}, {"db/games.db p1", 0}},
	"rehearse":         {{"db/games.db", 0}},
	"learn":            {{"db/games.db -rules learned.json", 0}},
	"backup":           {{"db/games.db copy.db", 0}},
	"restore":          {{"db/games.db -from backups", 3}},
	"backups ls":       {{"db/games.db -from backups", 0}},
	"backups validate": {{"db/games.db -from backups", 0}},
	"backups prune":    {{"db/games.db -from backups -yes", 0}},
	"export":           {{"db/games.db", 0}},
	"import":           {},
	"adopt":            {{"db/games.db", 2}},
	"recover":          {{"db/games.db", 0}, {"db/games.db -partial -dry-run", 0}, {"db/games.db -partial", 2}, {"db/games.db p1", 0}, {"db/games.db p1 -to 1 -dry-run", 0}, {"db/games.db p1 -to 1", 2}},
	"set":              {{"db/games.db p1 Points=9 -dry-run", 0}, {"db/games.db p1 Points=9", 2}},
	"fork":             {},
	"compact":          {},
	"migrate":          {{"db/games.db -dry-run", 0}, {"db/games.db", 2}},
	"rollback":         {{"db/games.db -dry-run", 0}, {"db/games.db", 2}},
	"redact":           {{"db/games.db p1 1 -actor", 2}},
	"purge":            {{"db/games.db p1", 2}},
	"expiry":           {{"db/games.db -days 1", 0}},
	"vacuum":           {},
	"salvage":          {{"db/games.db whole.db", 0}},
	"keys ls":          {{"db/games.db", 0}},
	"keys rotate":      {{"db/games.db -keys keys", 2}},
	"bench":            {},
	"completion":       {},
	"version":          {},
	"help":             {},
}

// TestRead_AllClassified fails if a new command is missing from readings.
func TestRead_AllClassified(t *testing.T) {
	assert.ElementsMatch(t, cli.CommandNames(), slices.Collect(maps.Keys(readings)))
}

// playScores creates machines with three records each, and a file of rules that they satisfy.
func playScores(t *testing.T, db *savepoint.DB, players int) {
	t.Helper()
	s, err := savepoint.Register(db, scores)
	require.NoError(t, err)
	for n := range 3 * players {
		s.Go(t.Context(), fmt.Sprint("p", n%players), won{1 + n}, savepoint.By("ann"))
	}
	require.NoError(t, db.Flush(t.Context()))
	require.NoError(t, os.WriteFile("rules.json", fmt.Appendf(nil, `{"kind": "score", "rules": [{"rule": %q}]}`, "`Points` is at least 0"), 0o600))
}

// runProgram is like run, for a command line with spaces and a binary with options.
func runProgram(t *testing.T, line string, options ...cli.Option) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), strings.Fields(line), strings.NewReader(""), &out, &errs, options...)
	return code, out.String(), errs.String()
}

// TestRead_ChangesNothing runs every reading command on a closed file and on one whose process was
// killed, and checks that no byte changes. The backup must contain every write. No command may warn
// that the file was not closed.
func TestRead_ChangesNothing(t *testing.T) {
	for _, variant := range []string{"closed", "killed", "killed and encrypted", "killed and encrypted with hidden IDs"} {
		t.Run(variant, func(t *testing.T) {
			long.Sample(t, variant == "killed and encrypted")
			const path, players = "db/games.db", 12 // enough for the learn command
			killed := strings.Contains(variant, "killed")
			t.Chdir(t.TempDir())
			require.NoError(t, errors.Join(os.Mkdir("db", 0o700), os.Mkdir("backups", 0o700)))
			require.NoError(t, os.WriteFile("keys", fmt.Appendf(nil, "1 %064x\n", 12345), 0o600))
			options := savepoint.Options{HideIDs: strings.Contains(variant, "hidden")}
			if strings.Contains(variant, "encrypted") {
				options.Encryption = encryption.File("keys")
			}
			program := []cli.Option{cli.Kind(scores), cli.Options(&options)}

			backedUp := options
			backedUp.Backup.Target = backup.Dir("backups/games.db") // The file does not record a Target.
			db, err := savepoint.Open(path, &backedUp)
			require.NoError(t, err)
			_, err = savepoint.Register(db, scores)
			require.NoError(t, errors.Join(err, db.Close()))
			db, err = savepoint.Open(path, &options)
			require.NoError(t, err)
			playScores(t, db, players)
			before, err := os.ReadFile(path) // what a kill would leave
			require.NoError(t, errors.Join(err, db.Close()))
			if killed {
				require.NoError(t, os.WriteFile(path, before, 0o600))
			}
			before, err = os.ReadFile(path)
			require.NoError(t, err)

			for _, name := range cli.CommandNames() {
				for _, r := range readings[name] {
					line := name + " " + r.args
					if name == "page" {
						get, end := served(t, path, program...)
						assert.Contains(t, get("api/machines?kind=score"), "p1")
						assert.Equal(t, r.code, end())
					} else {
						code, _, errs := runProgram(t, line, program...)
						assert.Equal(t, r.code, code, "%s: %s", line, errs)
						assert.NotContains(t, errs, "closed", line)
					}
					after, err := os.ReadFile(path)
					require.NoError(t, err)
					require.True(t, bytes.Equal(before, after), "%q has changed the file", line)
				}
			}
			others, err := filepath.Glob("db/*")
			require.NoError(t, err)
			assert.Len(t, others, 1, "the directory has no other files")

			_, want, _ := runProgram(t, "export "+path, program...)
			_, have, _ := runProgram(t, "export copy.db", program...)
			assert.Equal(t, 3*players, strings.Count(have, `"won"`))
			assert.Equal(t, want, have)
			copied, err := os.ReadFile("copy.db")
			require.NoError(t, err)
			assert.Equal(t, options.Encryption == nil, bytes.Contains(copied, []byte("Points")), "only an unencrypted copy is readable")

			db, err = savepoint.Open(path, &options)
			require.NoError(t, err)
			assert.Equal(t, killed, !db.OpenReport().Clean, "the next server learns of the crash")
			assert.Equal(t, killed, db.OpenReport().Replay.Records > 0, "the writes were only in the journal")
			require.NoError(t, db.Close())

			require.NoError(t, os.WriteFile("trial.db", before, 0o600))
			code, _, errs := runProgram(t, "fork trial.db p1 again", program...)
			assert.Zero(t, code, errs)
			assert.Equal(t, 1, strings.Count(errs, "\n"), "a command that writes only describes its change: %s", errs)
		})
	}
}
