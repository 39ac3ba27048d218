package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// manualUnit returns the systemd unit of the manual, with server as its binary.
func manualUnit(t *testing.T, server string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/DEPLOYING.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```ini\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block)
	return strings.ReplaceAll(string(block[1]), "/opt/game/server", server)
}

func TestUnit_Verify(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("the manual's unit file: systemd-analyze is not installed: SKIPPED")
	}
	path := filepath.Join(t.TempDir(), "game.service")
	require.NoError(t, os.WriteFile(path, []byte(manualUnit(t, "/bin/true")), 0o644))
	out, err := exec.Command(analyze, "verify", path).CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.NotContains(t, string(out), "game.service", "an unknown setting is only a warning")
}

// TestUnit_Reload plays the role of systemd: it runs the unit's commands, adopts the processes that
// they leave behind, and receives their notifications.
func TestUnit_Reload(t *testing.T) {
	const setChildSubreaper = 36 // PR_SET_CHILD_SUBREAPER
	_, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0)
	require.Zero(t, errno)
	defer syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 0, 0)

	dir, address := t.TempDir(), freeAddress(t)
	socket, server := filepath.Join(dir, "notify"), filepath.Join(dir, "server")
	notifications, err := net.ListenPacket("unixgram", socket)
	require.NoError(t, err)
	defer notifications.Close()
	self, err := os.Executable()
	require.NoError(t, err)
	env := append(os.Environ(), childEnv+"=main", "NOTIFY_SOCKET="+socket, "SELF="+self, "DB="+file(t))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	// launch installs a release and starts a script. The channel receives the release's exit
	// status.
	launch := func(flags, script string, mainPID int) (*exec.Cmd, int, <-chan int) {
		pidFile := filepath.Join(t.TempDir(), "pid")
		release := fmt.Sprintf("#!/bin/sh\necho $$ >%s\nexec \"$SELF\" -db \"$DB\" -http %s %s\n", pidFile, address, flags)
		require.NoError(t, os.WriteFile(server, []byte(release), 0o755))
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", script)
		cmd.Env = append(env, fmt.Sprint("MAINPID=", mainPID))
		require.NoError(t, cmd.Start())
		var pid int
		require.Eventually(t, func() bool {
			text, _ := os.ReadFile(pidFile)
			_, err := fmt.Sscanln(string(text), &pid)
			return err == nil
		}, time.Minute, time.Millisecond)
		process, err := os.FindProcess(pid)
		require.NoError(t, err)
		t.Cleanup(func() { _ = process.Kill() })
		exited := make(chan int, 1)
		go func() {
			for ; ctx.Err() == nil; time.Sleep(time.Millisecond) { // Wait fails until it is adopted.
				if state, err := process.Wait(); err == nil {
					exited <- state.ExitCode()
					return
				}
			}
			exited <- -1
		}()
		return cmd, pid, exited
	}
	notified := func(pid int) {
		text := make([]byte, 100)
		require.NoError(t, notifications.SetReadDeadline(time.Now().Add(time.Minute)))
		n, _, err := notifications.ReadFrom(text)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("MAINPID=%d\nREADY=1\n", pid), string(text[:n]))
	}
	line := regexp.MustCompile(`(?m)^ExecReload=/bin/sh -c '(.*)'$`).FindStringSubmatch(manualUnit(t, server))
	require.NotNil(t, line)
	reload := strings.ReplaceAll(line[1], "$$", "$")

	cmd, first, firstExit := launch("-tables 1", server+" &", 0)
	require.NoError(t, cmd.Wait())
	notified(first)

	cmd, _, _ = launch("-tables 0", reload, first)
	require.EqualError(t, cmd.Wait(), "exit status 1", "a faulty release fails the reload")

	cmd, second, secondExit := launch("-tables 1", reload, first)
	require.NoError(t, cmd.Wait())
	notified(second)
	assert.Zero(t, <-firstExit)
	newVisitor(t, "http://"+address+"/").must("new", map[string]any{"Name": "Ann"})
	require.NoError(t, syscall.Kill(second, syscall.SIGTERM))
	assert.Zero(t, <-secondExit)
}
