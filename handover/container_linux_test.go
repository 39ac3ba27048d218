//go:build slow

package handover_test

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// contained gives a child process its own namespaces, or skips the test if that is not allowed.
func contained(t *testing.T, namespaces uintptr) func(*exec.Cmd) {
	adjust := func(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces} }
	probe := exec.Command("true")
	adjust(probe)
	if err := probe.Run(); err != nil {
		t.Skip("this needs the right to create namespaces: ", err)
	}
	return adjust
}

// inside runs a child process in the PID namespace of s.
func inside(s *server) func(*exec.Cmd) {
	nsenter, err := exec.LookPath("nsenter")
	if err != nil {
		s.t.Skip(err)
	}
	return func(cmd *exec.Cmd) {
		cmd.Path, cmd.Args = nsenter, []string{nsenter, "-p", "-t", fmt.Sprint(s.process.Pid), cmd.Path}
	}
}

func TestContainer_FirstProcess(t *testing.T) {
	h := newHost(t)
	old := h.spawn(release{Name: "old"}, contained(t, syscall.CLONE_NEWPID))
	h.move(old)
	refused := h.spawn(release{Name: "refused"}, inside(old))
	require.Error(t, refused.wait())
	require.Contains(t, refused.output(), "the old process is PID 1")
	h.move(old)

	// Another container in the same network outlives the old one.
	next := h.spawn(release{Name: "new"}, contained(t, syscall.CLONE_NEWPID))
	require.NoError(t, old.wait())
	h.move(next)
	h.finish(next)
}

func TestContainer_OtherNetwork(t *testing.T) {
	h := newHost(t)
	old := h.spawn(at("old", "127.0.0.1:0"), contained(t, syscall.CLONE_NEWPID|syscall.CLONE_NEWNET)).awaitStep("started")
	h.awaitFiles("games.db", "games.db.admin", "games.db.handover")

	impatient := at("impatient", "127.0.0.1:0")
	impatient.configure = func(o *handover.Options) { o.DB.LockTimeout = time.Millisecond }
	err := h.run(impatient).awaitLog("waiting until the old process is stopped").wait()
	require.ErrorIs(t, err, savepoint.ErrLocked)
	require.ErrorContains(t, err, "different network namespaces")

	next := h.run(at("new", "127.0.0.1:0")).awaitLog("waiting until the old process is stopped")
	assert.False(t, old.reached("asked"))
	old.stop()
	h.addr = next.address()
	h.move(next)
	h.finish(next)
}
