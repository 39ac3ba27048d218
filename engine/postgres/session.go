package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Session settings. They are applied with a statement, because pgbouncer does not forward them as
// startup parameters. Each statement is planned only once, so the settings force the planner to use
// indexes even while the tables are small. Otherwise the plans would be slow once the tables have
// grown. The role's timeouts are disabled, because they would preempt the engine's own.
var (
	everySetting = map[string]string{
		"enable_seqscan": "off", "enable_hashjoin": "off", "enable_mergejoin": "off", "jit": "off", "plan_cache_mode": "force_generic_plan",
		"max_parallel_workers_per_gather": "0", "tcp_keepalives_idle": "5", "tcp_keepalives_interval": "5", "tcp_keepalives_count": "3", "tcp_user_timeout": "20000",
		"statement_timeout": "0", "lock_timeout": "0", "transaction_timeout": "0", "idle_in_transaction_session_timeout": "0", "idle_session_timeout": "0",
	}
	readingSettings = with(everySetting, map[string]string{
		"default_transaction_isolation": "repeatable read", "default_transaction_read_only": "on",
		"synchronous_commit": "off", // notifications need not be durable
	})
	writingSettings = with(everySetting, map[string]string{
		"default_transaction_isolation": "read committed", "default_transaction_read_only": "off",
		"idle_in_transaction_session_timeout": idleLimit,
		"client_min_messages":                 "warning", // Only a warning tells that the wait for a standby was canceled.
	})
)

func with(some, more map[string]string) map[string]string {
	out := maps.Clone(some)
	maps.Copy(out, more)
	return out
}

// set applies the settings to the session, skipping any that the server does not support.
func set(ctx context.Context, c *pgx.Conn, settings map[string]string) error {
	var names, values []string
	for name, value := range settings {
		names, values = append(names, name), append(values, value)
	}
	_, err := c.Exec(ctx, `SELECT set_config(t.name, t.value, false) FROM unnest($1::text[], $2::text[]) AS t(name, value)
		WHERE current_setting(t.name, true) IS NOT NULL`, names, values)
	return err
}

// connect opens a connection outside the pool.
func (s *shard) connect(ctx context.Context, settings map[string]string) (*pgx.Conn, error) {
	c, err := s.dial(ctx, nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, deadAfter)
	defer cancel()
	if err := set(ctx, c, settings); err != nil {
		closeConn(c)
		return nil, err
	}
	return c, nil
}

// dial opens a connection without changing its session. notice may be nil.
func (s *shard) dial(ctx context.Context, notice pgconn.NoticeHandler) (*pgx.Conn, error) {
	config, err := s.connConfig(ctx)
	if err != nil {
		return nil, err
	}
	config.OnNotice = notice
	return pgx.ConnectConfig(ctx, config)
}

// closeConn closes a connection, waiting at most a second for an unresponsive server.
func closeConn(c *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Close(ctx)
}

// dial opens a new connection for the writer, and applies its session settings. Open sets first.
func (w *writer) dial(ctx context.Context, first bool) (*pgx.Conn, error) {
	c, err := w.shard.dial(ctx, w.notice)
	if err != nil {
		return nil, err
	}
	if err := w.begin(ctx, c, first); err != nil {
		closeConn(c)
		return nil, err
	}
	return c, nil
}

// begin applies the writer's settings to the session of c. Unless Options.AcceptLoss is set, it
// returns an error if the server is configured so that it may lose acknowledged writes. Without
// AcceptLoss, it also sets synchronous_commit for the session, so that a later change of the
// server-wide value cannot affect its commits.
func (w *writer) begin(ctx context.Context, c *pgx.Conn, first bool) error {
	settings := with(writingSettings, map[string]string{"application_name": application(w.node)})
	if w.durable {
		found, err := ask(ctx, c, "SELECT current_setting('fsync'), current_setting('synchronous_commit')")
		if err != nil {
			return err
		}
		fsync, commit := found[0], found[1]
		if fsync == "off" {
			return errors.New("the server has fsync = off, so it can lose acknowledged writes if its host fails: set it to on, or set Options.AcceptLoss; " +
				"some hosted services, such as Neon, need AcceptLoss because they make commits durable without fsync")
		}
		if first && commit == "off" {
			return errors.New("the server has synchronous_commit = off, so it can lose acknowledged writes if its host fails: set it to on, or set Options.AcceptLoss")
		}
		if commit == "off" {
			commit = "on"
		}
		settings["synchronous_commit"] = commit
	}
	return set(ctx, c, settings)
}

// ask runs a statement without parameters and returns its first row. It leaves no state in the
// session.
func ask(ctx context.Context, c *pgx.Conn, sql string) (row []string, err error) {
	results, err := c.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, value := range results[len(results)-1].Rows[0] {
		row = append(row, string(value))
	}
	return row, nil
}

// checkSession returns an error if a connection's statements do not all reach the same session, as
// with a pgbouncer that is not in session mode. One client's settings would then leak to others.
func (s *shard) checkSession(ctx context.Context) error {
	c, err := s.dial(ctx, nil)
	if err != nil {
		return err
	}
	defer closeConn(c)
	const sql = "SELECT pg_backend_pid()"
	first, err := ask(ctx, c, sql)
	if err != nil || first[0] == strconv.FormatUint(uint64(c.PgConn().PID()), 10) {
		return err // There is no proxy in between.
	}
	other, err := s.dial(ctx, nil)
	if err != nil {
		return err
	}
	defer closeConn(other)
	for range 5 {
		for range 2 { // The next statement may reach a different session.
			if now, err := ask(ctx, c, sql); err != nil {
				return err
			} else if now[0] != first[0] {
				return errPooled
			}
		}
		for _, sql := range []string{sql, "BEGIN; " + sql} {
			if theirs, err := ask(ctx, other, sql); err != nil {
				return err
			} else if theirs[0] == first[0] {
				return errPooled
			}
		}
		if _, err := other.PgConn().Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
			return err
		}
	}
	return nil
}

var errPooled = errors.New("the URL points to a pgbouncer that shares server connections between clients: set pool_mode = session in pgbouncer, or connect to the server directly")

// notice is the callback for notices on the writer's connection. It saves warnings for warned,
// because a warning during a commit means that the standby may not have the transaction.
func (w *writer) notice(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.SeverityUnlocalized == "WARNING" {
		w.warning.Store(&n.Message)
	}
}

// warned returns an error if the server has sent a warning since the last call.
func (w *writer) warned() error {
	if w.warning.Load() == nil {
		return nil
	}
	return fmt.Errorf("warning from the server: %s", *w.warning.Swap(nil))
}
