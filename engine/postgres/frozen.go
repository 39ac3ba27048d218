package postgres

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// A process that freezes in a transaction keeps its locks, and its kernel keeps the connection
// alive. If it froze between two requests, PostgreSQL ends the session after idleLimit. That
// timeout does not cover a request or a response that is partly transferred. So a writer that waits
// for a lock also ends the frozen sessions in its way. Their processes see a lost connection when
// they resume, and repeat the transaction.
const (
	idleLimit    = "5s"
	blockedAfter = 500 * time.Millisecond // a transaction that takes this long may be blocked
	frozenAfter  = 10 * time.Second       // how long the transfer of a statement may block other writers
)

// unblock ends the sessions of frozen writers that block this one, and keeps w.working current,
// until ctx is done. The caller must both call stop and cancel ctx when it has finished.
func (w *writer) unblock(ctx context.Context) (stop func() bool) {
	limit := w.frozenAfter
	return time.AfterFunc(blockedAfter, func() {
		for ctx.Err() == nil {
			w.inspect(ctx, limit)
			_ = pace.Rest(ctx, min(maxWait, patience(w.timeout)/4))
		}
	}).Stop
}

// inspect looks at the writer's session and at those that block it, directly or through others. It
// ends those of other writers that have been waiting for their client for longer than limit. It
// sets w.working if a session is running a statement. Waiting for the WAL or a standby does not
// count, because that is how a server hangs.
func (w *writer) inspect(ctx context.Context, limit time.Duration) {
	c, err := w.pool.acquire(ctx)
	if err != nil {
		return
	}
	defer w.pool.release(c)
	var working bool
	err = c.QueryRow(ctx, `WITH RECURSIVE chain (pid) AS (
			SELECT pid FROM pg_stat_activity WHERE application_name = $1 AND wait_event_type = 'Lock'
			UNION SELECT b FROM chain, unnest(pg_blocking_pids(chain.pid)) b
		)
		SELECT count(*) FILTER (WHERE state = 'active' AND (wait_event IS NULL OR wait_event_type NOT IN ('Client', 'Lock') AND wait_event !~* '^(wal|syncrep|xactsync)')) > 0,
			count(CASE WHEN application_name <> $1 AND application_name ~ '^savepoint [0-9a-f]{32}$' AND wait_event_type = 'Client'
				AND state_change < now() - $2::bigint * interval '1 microsecond' THEN pg_terminate_backend(pid) END)
		FROM pg_stat_activity WHERE application_name = $1 OR pid IN (SELECT pid FROM chain)`,
		application(w.node), limit.Microseconds()).Scan(&working, nil)
	if err == nil && working {
		w.working.Store(new(time.Now()))
	}
}
