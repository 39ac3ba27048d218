package postgres

import (
	"context"
	"errors"
	"maps"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
)

// Logs reads the events of many machines with one statement. For each machine in after, it calls fn
// for the events whose seq is greater than after[machine], in seq order. A corrupt event has Err
// set. The rules for fn, Stop, ctx and borrowed bytes are described on [engine.Engine].
func (e *Engine) Logs(ctx context.Context, after map[string]uint64, fn func(engine.Record) error) error {
	after = maps.Clone(after)
	o := newRecording(0, func(r engine.Record) error {
		after[r.Machine] = r.Seq // If the connection is lost, the next attempt continues here.
		return fn(r)
	})
	err := e.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		var keys column
		var seqs []int64
		for machine, seq := range after {
			keys = append(keys, []byte(machine))
			seqs = append(seqs, stored(seq))
		}
		// The inner ORDER BY keeps the planner from joining in a way that reads all events.
		return e.queryChecked(ctx, c, `SELECT t.key, e.seq, e.pos, e.bytes, e.crc
			FROM unnest($1::bytea[], $2::bigint[]) WITH ORDINALITY AS t(key, after, n), LATERAL (
				SELECT seq, pos, bytes, crc FROM @.events
				WHERE number = (SELECT number FROM @.machines WHERE key = t.key) AND seq > t.after ORDER BY seq
			) e ORDER BY t.n, e.seq`, []any{keys, seqs}, o.take)
	})
	return errors.Join(err, o.err())
}
