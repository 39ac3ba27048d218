package guest

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// testImage assembles the Dockerfile's last stage from the results of its RUN commands, which are
// in /src. It runs the entry point there as PID 1, with the image's user and environment.
func testImage(t *testing.T) {
	_, stage, found := strings.Cut(sh(t, "cat deploy/Dockerfile"), "FROM scratch\n")
	require.True(t, found)
	var user syscall.Credential
	var program, dir string
	env := strings.Fields(sh(t, "grep -v '^#' good.env | sed s,/production,/image,"))
	for line := range strings.Lines(stage) {
		switch w := strings.Fields(line); w[0] {
		case "COPY":
			from, to := w[len(w)-2], "/image"+w[len(w)-1]
			sh(t, fmt.Sprintf("mkdir -p $(dirname %[2]s); cp -R %[1]s %[2]s", from, to))
			if owner, ok := strings.CutPrefix(w[2], "--chown="); ok {
				sh(t, "chown -R "+owner+" "+to)
			}
		case "USER":
			_, err := fmt.Sscanf(w[1], "%d:%d", &user.Uid, &user.Gid)
			require.NoError(t, err)
		case "WORKDIR":
			dir = w[1]
		case "ENV":
			env = append(env, w[1:]...)
		case "ENTRYPOINT":
			program = strings.Trim(w[1], `["]`)
		default:
			require.Contains(t, []string{"#", "VOLUME", "EXPOSE"}, w[0])
		}
	}
	require.NotZero(t, user.Uid)
	container := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, env, t.Output()
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: "/image", Credential: &user, Cloneflags: syscall.CLONE_NEWPID}
		return cmd
	}

	server := container()
	require.NoError(t, server.Start())
	// Probes do not come to 127.0.0.1.
	until(t, "curl -f 127.0.0.2:8081/readyz && curl -f 127.0.0.2:8081/livez")
	require.Regexp(t, `\t1$`, sh(t, fmt.Sprintf("grep NSpid /proc/%d/status", server.Process.Pid)))
	_, table, found := strings.Cut(sh(t, "curl -fsS -w %{redirect_url} -d seconds=60 127.0.0.2:8080/tables"), "table=")
	require.True(t, found)
	list, err := container("ls", "dice.db", "dice").Output()
	require.NoError(t, err)
	require.Contains(t, string(list), table)
	require.NoError(t, server.Process.Signal(syscall.SIGTERM))
	require.NoError(t, server.Wait())

	// The manifest's weekly job starts with an empty directory.
	sh(t, "rm -r /image/data/*")
	require.NoError(t, container("backups", "validate", "dice.db").Run())
}
