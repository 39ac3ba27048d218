//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// copyExample copies this directory, and enters the copy.
func copyExample(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.Command("cp", "-R", ".", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Chdir(dir)
}

// runFromREADME runs the block of commands in README.md that begins with prefix.
func runFromREADME(t *testing.T, prefix string) {
	block := regexp.MustCompile("```text\n(" + regexp.QuoteMeta(prefix) + "[^`]*)").FindStringSubmatch(readText(t, "README.md"))
	require.NotNil(t, block, "no block begins with %q", prefix)
	out, err := exec.Command("sh", "-ec", block[1]).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func readText(t *testing.T, name string) string {
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

func TestREADME_KeepsStarterTest(t *testing.T) {
	copyExample(t)
	runFromREADME(t, "rm ")
	tests, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	assert.Equal(t, []string{"starter_test.go"}, tests)
	assert.NoDirExists(t, "testdata", "the golden files of Liar's Dice would fail with other types")
	assert.NotRegexp(t, `(?i)dice|bid|raised|called`, readText(t, "starter_test.go"))
}

func TestREADME_RenamesDeploy(t *testing.T) {
	original, err := filepath.Abs("deploy")
	require.NoError(t, err)
	copyExample(t)
	require.NoError(t, os.WriteFile("deploy/indices", []byte("indices diced dice/dice/dice\n"), 0o600))
	const binary = "\x00 dice \x00"
	require.NoError(t, os.WriteFile("deploy/server", []byte(binary), 0o600))
	for _, args := range [][]string{{}, {""}, {"my-game"}, {"Chess"}, {"a/b"}, {"1st"}, {"two", "words"}} {
		out, err := exec.Command("deploy/rename.sh", args...).CombinedOutput()
		require.Error(t, err, "%q", args)
		assert.Contains(t, string(out), "letter")
	}

	runFromREADME(t, "sh deploy/rename.sh")
	assert.Equal(t, "indices diced chess/chess/chess\n", readText(t, "deploy/indices"))
	assert.Equal(t, binary, readText(t, "deploy/server"))
	files, err := os.ReadDir(original)
	require.NoError(t, err)
	for _, file := range files {
		if file.Name() == "rename.sh" {
			continue
		}
		before := filepath.Join(original, file.Name())
		after := filepath.Join("deploy", strings.ReplaceAll(file.Name(), "dice", "chess"))
		assert.Equal(t, strings.ReplaceAll(readText(t, before), "dice", "chess"), readText(t, after))
		assert.NotContains(t, readText(t, after), "Dice", after)
	}
	left, err := filepath.Glob("deploy/dice*")
	require.NoError(t, err)
	assert.Empty(t, left)
	_, err = exec.LookPath("deploy/install.sh")
	assert.NoError(t, err, "it is still executable")
	assert.Error(t, exec.Command("deploy/rename.sh", "poker").Run(), "a second time")
}

// TestREADME_GoRun checks that the server recognizes the real "go run". With an empty build cache,
// the first run is from the temporary directory, and the second is from the cache.
func TestREADME_GoRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, err := savepoint.Open(filepath.Join(dir, databaseFile), nil)
	require.NoError(t, err)
	newer := kind(db)
	newer.Version.Major++
	games, err := savepoint.Register(db, newer)
	require.NoError(t, err)
	startGame(t, games, "t", "ann", "bob")
	require.NoError(t, db.Close())

	for range 2 {
		cmd := exec.CommandContext(t.Context(), "go", "run", "-exec", `sh -c 'cd "$GAMES" && exec "$0"'`, ".")
		cmd.Env = append(os.Environ(), "GAMES="+dir, "ADDR=127.0.0.1:0", "BACKUP_URL=", "BACKUP_DIRECTORY=")
		out, _ := cmd.CombinedOutput()
		assert.Regexp(t, advice+"\nexit status 1\n", string(out))
	}
}
