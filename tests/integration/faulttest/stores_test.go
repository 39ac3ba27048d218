//go:build linux

package faulttest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"
)

// A store is a replicated PostgreSQL or etcd.
type store struct {
	sockets []string
	// failover crashes the primary or leader, lets another member take over, and brings the crashed
	// one back as a follower.
	failover func()
	// pause stops the leader or a follower until resume is called. It is nil if the store cannot
	// continue without one of its members.
	pause func(leader bool) (resume func())
}

// postgresBin returns the directory with PostgreSQL's programs, or skips the test.
func postgresBin(r *run) string {
	if dir := os.Getenv("SAVEPOINT_POSTGRES_BIN"); dir != "" {
		return dir
	}
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1])
	}
	path, err := exec.LookPath("initdb")
	if err != nil {
		r.Skip("PostgreSQL is not installed: there is no initdb in PATH and in /usr/lib/postgresql")
	}
	return filepath.Dir(path)
}

// startPostgres starts a primary and a synchronous standby.
func startPostgres(r *run) store {
	bin, dir := postgresBin(r), r.dataDir()
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Getuid() == 0 { // PostgreSQL does not run as root
		u, err := user.Lookup("nobody")
		require.NoError(r, err)
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		require.NoError(r, os.Chown(dir, uid, gid))
		attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, program), args...)
		cmd.Dir, cmd.SysProcAttr = dir, attr
		return cmd
	}
	do := func(program string, args ...string) {
		out, err := command(program, args...).CombinedOutput()
		require.NoError(r, err, "%s: %s", program, out)
	}
	// A member's name is both its directory and the number of its socket.
	primary, standby := "1", "2"
	crash := map[string]func(){}
	start := func(name string) {
		crash[name] = r.spawn("postgres-"+name, command("postgres", "-D", name, "-p", name, "-k", dir, "-h", "",
			"--synchronous_standby_names=*", "--shared_buffers=16MB", "--wal_keep_size=64MB", "--max_connections=300"))
		r.await("PostgreSQL to start", func() bool {
			return command("pg_isready", "-h", dir, "-p", name, "-U", "savepoint", "-d", "postgres").Run() == nil
		})
	}
	follow := func() {
		require.NoError(r, os.RemoveAll(filepath.Join(dir, standby)))
		do("pg_basebackup", "-h", dir, "-p", primary, "-U", "savepoint", "-D", standby, "-R", "-c", "fast", "--no-sync", "--no-manifest")
		start(standby)
	}
	do("initdb", "-D", primary, "-U", "savepoint", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync", "--wal-segsize=1")
	start(primary)
	follow()
	return store{
		sockets: []string{filepath.Join(dir, ".s.PGSQL."+primary), filepath.Join(dir, ".s.PGSQL."+standby)},
		failover: func() {
			crash[primary]()
			do("pg_ctl", "-D", standby, "-w", "-t", "600", "promote")
			primary, standby = standby, primary
			follow()
		},
	}
}

// startEtcd starts a cluster of three members.
func startEtcd(r *run) store {
	if _, err := exec.LookPath("etcd"); err != nil {
		r.Skip("etcd is not installed: there is no etcd in PATH")
	}
	dir := r.dataDir()
	// etcd requires the name of a socket file to look like a host and a port.
	client := func(i int) string { return fmt.Sprint("127.0.0.1:1", i) }
	peer := func(i int) string { return fmt.Sprint("unix://127.0.0.1:2", i) }
	var crash [3]func()
	var processes [3]*os.Process
	var sockets, peers []string
	for i := range crash {
		sockets = append(sockets, filepath.Join(dir, client(i)))
		peers = append(peers, fmt.Sprintf("etcd-%d=%s", i, peer(i)))
	}
	start := func(i int) {
		require.NoError(r, os.RemoveAll(sockets[i])) // left by a crash
		name := fmt.Sprint("etcd-", i)
		cmd := exec.Command("etcd", "--name", name, "--initial-cluster", strings.Join(peers, ","),
			"--listen-peer-urls", peer(i), "--initial-advertise-peer-urls", peer(i),
			"--listen-client-urls", "unix://"+client(i), "--advertise-client-urls", "unix://"+client(i),
			"--enable-grpc-gateway=false", "--auto-compaction-retention=10s", "--heartbeat-interval=200", "--pre-vote")
		cmd.Dir = dir
		crash[i] = r.spawn(name, cmd)
		processes[i] = cmd.Process
	}
	for i := range crash {
		start(i)
	}
	addrs := newNetwork(r.T, sockets).addrs
	c, err := etcdClient(addrs)
	require.NoError(r, err)
	r.Cleanup(func() { c.Close() })
	leader := func(except int) (i int) {
		r.await("etcd to elect a leader", func() bool {
			if i = (i + 1) % len(addrs); i == except {
				return false
			}
			ctx, cancel := context.WithTimeout(r.ctx, timeout)
			defer cancel()
			s, err := c.Status(ctx, addrs[i])
			return err == nil && s.Leader == s.Header.MemberId
		})
		return i
	}
	leader(-1)
	return store{
		sockets: sockets,
		failover: func() {
			old := leader(-1)
			crash[old]()
			leader(old)
			start(old)
		},
		pause: func(isLeader bool) func() {
			i := leader(-1)
			if !isLeader {
				i = (i + 1) % len(processes)
			}
			require.NoError(r, processes[i].Signal(syscall.SIGSTOP))
			return func() { require.NoError(r, processes[i].Signal(syscall.SIGCONT)) }
		},
	}
}
