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
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMigrations_ThereAndBack(t *testing.T) {
	state := savepoint.Doc{"Turn": 1, "Table": []any{"card 1"}}
	require.NoError(t, savepoint.CheckMigration(Cards.Migrations[0], state))
	require.NoError(t, savepoint.CheckMigration(Cards.Migrations[1], savepoint.Doc{"Seat": 0, "Card": "card 1"}))
}

// TestMain_TheWholeStory runs the commands in docs/CHANGING.md and checks their output. The quick
// start plays first, this example continues the game, and the quick start plays again after the
// migration is rolled back.
func TestMain_TheWholeStory(t *testing.T) {
	long.Sweep(t)
	dir := t.TempDir()
	build := func(name, pkg string) string {
		path := filepath.Join(dir, name+".exe") // Windows needs the extension.
		out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, pkg).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return path
	}
	programs := map[string]string{"quickstart": build("quickstart", "../quickstart"), "changing": build("changing", ".")}
	run := func(command, want string) {
		t.Helper()
		args := strings.Fields(command)
		cmd := exec.Command(programs[args[0]], args[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Equal(t, want, string(out), command)
	}
	page, err := os.ReadFile("../../docs/CHANGING.md")
	require.NoError(t, err)
	commands := 0
	for _, block := range regexp.MustCompile("(?s)```\n(\\$ go run .*?)```").FindAllSubmatch(page, -1) {
		for _, session := range strings.Split(string(block[1]), "$ go run ./examples/")[1:] {
			command, want, _ := strings.Cut(session, "\n")
			run(command, want)
			commands++
		}
	}
	assert.Equal(t, 6, commands)
	run("changing", "version 1.0.0, upcast true: {Turn:0 Table:[{Seat:0 Number:1} {Seat:1 Number:2} {Seat:0 Number:3} {Seat:1 Number:4}] Moves:4}\n"+
		"version 2.0.0, record 8\n")
}
