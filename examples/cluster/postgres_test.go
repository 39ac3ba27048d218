package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// database starts a PostgreSQL server for one test and returns its URL. It skips the test if
// PostgreSQL is not installed.
func database(t *testing.T) string {
	t.Helper()
	programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if path, err := exec.LookPath("initdb"); err == nil {
		programs = append(programs, path)
	}
	if len(programs) == 0 {
		t.Skip("PostgreSQL is not installed: there is no initdb in PATH and in /usr/lib/postgresql")
	}
	bin := filepath.Dir(slices.Max(programs))
	dir, err := os.MkdirTemp(memory(), "savepoint-cluster-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	run := func(program string, args ...string) {
		t.Helper()
		cmd := exec.Command(filepath.Join(bin, program), args...)
		if os.Getuid() == 0 { // the server does not run as root
			cmd = exec.Command("runuser", append([]string{"-u", "postgres", "--", cmd.Path}, args...)...)
		}
		cmd.Dir = dir
		log, err := os.Create(filepath.Join(dir, program+".log")) // not a pipe: the server keeps it open
		require.NoError(t, err)
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
		if err := cmd.Run(); err != nil {
			text, _ := os.ReadFile(log.Name())
			t.Fatalf("%s: %v\n%s", program, err, text)
		}
	}
	if os.Getuid() == 0 {
		owner, err := user.Lookup("postgres")
		require.NoError(t, err)
		uid, _ := strconv.Atoi(owner.Uid)
		require.NoError(t, os.Chown(dir, uid, -1))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	port := l.Addr().(*net.TCPAddr).Port
	require.NoError(t, l.Close())
	data := filepath.Join(dir, "data")
	run("initdb", "-U", "savepoint", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync", "-D", data)
	run("pg_ctl", "-D", data, "-l", filepath.Join(data, "log"), "-w", "-o", fmt.Sprintf("-c listen_addresses=127.0.0.1 -c port=%d -c unix_socket_directories=", port), "start")
	t.Cleanup(func() { run("pg_ctl", "-D", data, "-m", "immediate", "stop") })
	return fmt.Sprintf("postgres://savepoint@127.0.0.1:%d/postgres?sslmode=disable", port)
}

// memory returns a directory in which syncs are free, or "" if there is none.
func memory() string {
	if _, err := os.Stat("/dev/shm"); err != nil {
		return ""
	}
	return "/dev/shm"
}
