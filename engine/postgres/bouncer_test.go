package postgres_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// bouncer starts a pgbouncer in front of the server, or skips the test. It returns the URL.
func bouncer(t *testing.T, mode string, pool int) string {
	return server(t).bouncer(t, "savepoint", mode, pool)
}

func (c *cluster) bouncer(t *testing.T, role, mode string, pool int) string {
	path, err := exec.LookPath("pgbouncer")
	if err != nil {
		t.Skip("pgbouncer is not installed")
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	port := free.Addr().(*net.TCPAddr).Port
	require.NoError(t, free.Close())
	users, config := filepath.Join(c.dir, "users"), filepath.Join(c.dir, "pgbouncer.ini")
	require.NoError(t, os.WriteFile(users, fmt.Appendf(nil, `%q ""`, role), 0o644))
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `[databases]
postgres = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
server_tls_sslmode = prefer
auth_type = trust
auth_file = %s
pool_mode = %s
default_pool_size = %d
`, c.port, port, users, mode, pool), 0o644))
	args := []string{path, config}
	if os.Getuid() == 0 { // pgbouncer does not run as root
		args = append([]string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		return err == nil && c.Close() == nil
	}, time.Minute, 10*time.Millisecond)
	return fmt.Sprintf("postgres://%s@127.0.0.1:%d/postgres?sslmode=disable", role, port)
}

// TestBouncer opens a shard several times through pgbouncer, which reuses the sessions of one
// engine for the next, and terminates the server connections each time. A follower must still be
// notified.
func TestBouncer(t *testing.T) {
	url, admin, shard := bouncer(t, "session", 50), administrator(t), newShard()
	for round := range 3 {
		e, err := postgres.Open(t.Context(), url, postgres.Options{Shard: shard, Wait: -1})
		require.NoError(t, err)
		db, s := tallies(t, e, savepoint.Options{})
		write := func(seq int) {
			h, err := s.Append(t.Context(), "m", added{fmt.Sprint(seq)})
			require.NoError(t, err)
			require.EqualValues(t, seq, h.Seq)
		}
		write(3*round + 1)
		_, err = admin.Exec(t.Context(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()")
		require.NoError(t, err)
		write(3*round + 2)
		f, err := postgres.Open(t.Context(), url, postgres.Options{Shard: shard, ReadOnly: true})
		require.NoError(t, err)
		follower, _ := tallies(t, f, savepoint.Options{ReadOnly: true, Shared: true})
		for r, err := range follower.Feed(t.Context(), 0) {
			require.NoError(t, err)
			if r.Seq == uint64(3*round+2) {
				write(3*round + 3)
			} else if r.Seq > uint64(3*round+2) {
				break
			}
		}
		require.NoError(t, follower.Close())
		require.NoError(t, db.Close())
	}
}

// TestBouncer_Refused checks that Open detects a pgbouncer that is not in session mode, before it
// changes any setting in sessions that other clients share.
func TestBouncer_Refused(t *testing.T) {
	for _, mode := range []string{"transaction", "statement"} {
		url := bouncer(t, mode, 20)
		var others []*pgx.Conn
		for range 3 {
			c, err := pgx.Connect(t.Context(), url+"&default_query_exec_mode=simple_protocol")
			require.NoError(t, err)
			defer c.Close(t.Context())
			others = append(others, c)
		}
		for _, o := range []postgres.Options{{}, {Shared: true}, {AcceptLoss: true}, {ReadOnly: true}} {
			o.Shard = newShard()
			_, err := postgres.Open(t.Context(), url, o)
			require.ErrorContains(t, err, "pool_mode = session", mode)
		}
		for _, c := range others {
			var scans, commit string
			require.NoError(t, c.QueryRow(t.Context(), "SELECT current_setting('enable_seqscan'), current_setting('synchronous_commit')").Scan(&scans, &commit))
			require.Equal(t, "on on", scans+" "+commit)
		}
	}
}

// TestBouncer_PoolTooSmall checks that Open times out, and reports how many connections the pool
// needs.
func TestBouncer_PoolTooSmall(t *testing.T) {
	url := bouncer(t, "session", 1)
	held, err := pgx.Connect(t.Context(), url)
	require.NoError(t, err)
	defer held.Close(t.Context())
	_, err = held.Exec(t.Context(), "SELECT 1")
	require.NoError(t, err)
	_, err = postgres.Open(t.Context(), url+"&connect_timeout=1&pool_max_conns=7", postgres.Options{Shard: newShard(), Timeout: time.Millisecond})
	require.ErrorIs(t, err, engine.ErrUnavailable)
	require.ErrorContains(t, err, "(default_pool_size) needs 9 connections for each shard")
}
