package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTerminal runs commands on a terminal provided by script from util-linux. The output is
// coloured, except with NO_COLOR or on a terminal without colours, and a destructive command asks
// for confirmation.
func TestTerminal(t *testing.T) {
	tool, err := exec.LookPath("script")
	if err != nil || runtime.GOOS != "linux" {
		t.Skip("there is no script command of util-linux")
	}
	t.Chdir(t.TempDir())
	s := &script{t: t, dir: "."}
	s.builtin([]string{"play", "games.db"})
	onTerminal := func(answer, env, args string) string {
		cmd := s.command(append([]string{"liaptui"}, strings.Fields(args)...))
		on := exec.Command(tool, "-qec", cmd.Path+" "+args, filepath.Join(t.TempDir(), "typescript"))
		on.Env, on.Stdin = append(cmd.Env, "TERM=xterm", env), strings.NewReader(answer)
		out, _ := on.CombinedOutput() // Some commands exit with a nonzero status.
		return strings.ReplaceAll(string(out), "\r\n", "\n")
	}
	colour := regexp.MustCompile(`\x1b\[[0-9;]*m`)
	listed := onTerminal("", "NO_COLOR=", "ls games.db")
	assert.Contains(t, listed, "\x1b[1mKIND ")
	assert.Equal(t, colour.ReplaceAllString(listed, ""), onTerminal("", "NO_COLOR=1", "ls games.db"))
	assert.Equal(t, colour.ReplaceAllString(listed, ""), onTerminal("", "TERM=dumb", "ls games.db"))
	assert.Contains(t, onTerminal("", "NO_COLOR=", "show games.db t0001-g0001"), "\n\x1b[36m  \"Leader\":\x1b[0m ")

	refused := onTerminal("n\n", "NO_COLOR=1", "purge games.db t0001-g0001")
	assert.Contains(t, refused, "Continue? [y/N]")
	assert.Contains(t, refused, "nothing was changed")
	assert.Contains(t, onTerminal("y\n", "NO_COLOR=1", "purge games.db t0001-g0001"), "liaptui/t0001-g0001 was purged\n")
	_, left, _ := strings.Cut(onTerminal("", "NO_COLOR=1", "ls games.db"), "\n")
	require.Equal(t, 1, strings.Count(left, "\n"), left)
}
