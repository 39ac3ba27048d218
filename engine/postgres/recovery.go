package postgres

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// When one of its processes crashes, PostgreSQL ends all sessions and recovers from its log. That
// can lose commits just as a restart can, but it does not change pg_postmaster_start_time. It does
// empty the unlogged table savepoint_recovery, in which the next writer to connect stores the time.
// The name has a prefix because an existing shard may contain tables of the application.

// recovered returns the time at which a writer noticed the server's latest recovery, and stores
// that time if the caller is the first. The result is NULL if there has been no recovery, or if c
// cannot use the table. Only writers call it.
func (s *shard) recovered(ctx context.Context, c *pgx.Conn) (at pgtype.Timestamptz, err error) {
	cache, key := c.PgConn().CustomData(), "recovered "+s.name // No connection survives a recovery.
	if at, ok := cache[key].(pgtype.Timestamptz); ok {
		return at, nil
	}
	// A standby rejects any statement that mentions an unlogged table.
	var onPrimary, usable bool
	err = c.QueryRow(ctx, `SELECT t IS NOT NULL AND NOT pg_is_in_recovery(),
		(NOT pg_is_in_recovery() AND has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT')) IS TRUE
		FROM to_regclass($1) t`, s.quoted+".savepoint_recovery").Scan(&onPrimary, &usable)
	if err == nil && onPrimary && !usable && !s.warnedOfGrants.Swap(true) { // shardEngine.upgrade warns if it cannot add the table.
		slog.Warn("postgres: this role cannot use the table savepoint_recovery, so with Shared and AcceptLoss a projection may skip records after a PostgreSQL process has crashed: grant it SELECT and INSERT on that table, and open the shard again", "shard", s.name)
	}
	if err == nil && usable {
		var b pgx.Batch
		// Heartbeats from before the recovery must look older, even if the clock has been set back.
		b.Queue(s.sql(`WITH r AS (INSERT INTO @.savepoint_recovery (noticed) VALUES (now()) ON CONFLICT DO NOTHING RETURNING noticed)
				UPDATE @.nodes SET seen = noticed - interval '1 microsecond' FROM r WHERE seen >= noticed`))
		// A time in the future, as in a dump from another host, would make each connection begin an era.
		b.Queue(s.sql("SELECT max(noticed) FROM @.savepoint_recovery WHERE noticed <= clock_timestamp()")).QueryRow(func(row pgx.Row) error { return row.Scan(&at) })
		err = c.SendBatch(ctx, &b).Close()
	}
	if err == nil {
		cache[key] = at
	}
	return at, err
}
