package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// Shared is the type of an engine with Options.Shared or Options.ReadOnly.
type Shared = shared

// Hang blocks the engine's writes and lease renewals until resume is called, as if its process had
// been suspended.
func (o *Owned) Hang() (resume func()) {
	_ = o.writer.acquire(context.Background())
	return o.writer.release
}

// Renew renews the lease.
func (o *Owned) Renew(ctx context.Context) error { return o.writer.renewOnce(ctx) }

// EndFrozenImmediately makes the engine end a frozen session as soon as it finds one in its way.
func (e *shardEngine) EndFrozenImmediately() {
	_ = e.writer.acquire(context.Background())
	defer e.writer.release()
	e.writer.frozenAfter = 0
}

// LimitAttempts sets how long one attempt to write waits for a silent server.
func (e *shardEngine) LimitAttempts(limit time.Duration) {
	_ = e.writer.acquire(context.Background())
	defer e.writer.release()
	e.writer.txTimeout = limit
}

// EraNode returns the key of an era's row in the table nodes.
func EraNode(id int64) [16]byte { return eraNode(id) }

// WriteOn starts a write transaction on c, as if c were the connection that the engine used ago
// reconnections earlier.
func (e *shardEngine) WriteOn(ctx context.Context, c *pgx.Conn, ago int64) error {
	w := writer{shard: e.shard, node: e.writer.node, owner: e.writer.owner, lease: e.writer.lease, epoch: e.writer.epoch - ago}
	var b pgx.Batch
	w.fence(&b, 0, 0, new(receipt))
	return c.SendBatch(ctx, &b).Close()
}

// Setting returns the value of a setting in the writer's session.
func (e *shardEngine) Setting(ctx context.Context, name string) (value string, err error) {
	if err := e.writer.acquire(ctx); err != nil {
		return "", err
	}
	defer e.writer.release()
	return value, e.writer.conn.QueryRow(ctx, "SELECT current_setting($1)", name).Scan(&value)
}

// Migrate adds a schema migration, and returns a function that removes it.
func Migrate(sql string) (undo func()) {
	before := migrations
	migrations = append(migrations[:len(migrations):len(migrations)], sql)
	return func() { migrations = before }
}

// FirstMigration returns the statements that create a shard of format 1.
func FirstMigration() string { return migrations[0] }

const flushStatistics = "SELECT pg_stat_force_next_flush()"

// ReportReads makes the engine's idle connections report their work. Otherwise PostgreSQL counts it
// up to ten seconds later.
func (e *shardEngine) ReportReads(ctx context.Context) {
	for _, c := range e.pool.conns.AcquireAllIdle(ctx) {
		_, _ = c.Exec(ctx, flushStatistics) // An earlier test may have ended the connection.
		c.Release()
	}
}

// Statistic returns a counter of one of the shard's tables, after the engine's idle connections
// have reported their work. what is an expression and the view that it is selected from.
func (e *shardEngine) Statistic(ctx context.Context, what, table string) (n int, err error) {
	e.ReportReads(ctx)
	if err := e.writer.acquire(ctx); err != nil {
		return 0, err
	}
	defer e.writer.release()
	if _, err := e.writer.conn.Exec(ctx, flushStatistics); err != nil {
		return 0, err
	}
	err = e.writer.conn.QueryRow(ctx, "SELECT "+what+" WHERE schemaname = $1 AND relname = $2", e.shard.name, table).Scan(&n)
	return n, err
}
