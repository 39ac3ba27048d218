package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// setNote stores a note. If swap is set, it does so only if the current value equals old. It
// reports whether it stored the note.
func (w *writer) setNote(ctx context.Context, name string, value []byte, swap bool, old []byte) (did bool, err error) {
	_, err = w.transact(ctx, len(value), func(ctx context.Context, c *pgx.Conn) (r receipt, err error) {
		var b pgx.Batch
		w.fence(&b, 0, 0, &r)
		if swap {
			b.Queue(w.shard.sql("SELECT @.refuse('SV001', 'the note does not have the expected value') WHERE (SELECT value FROM @.notes WHERE name = $1) IS DISTINCT FROM $2::bytea"), []byte(name), old)
		}
		if value == nil {
			b.Queue(w.shard.sql("DELETE FROM @.notes WHERE name = $1"), []byte(name))
		} else {
			b.Queue(w.shard.sql("INSERT INTO @.notes VALUES ($1, $2, $3) ON CONFLICT (name) DO UPDATE SET value = EXCLUDED.value, crc = EXCLUDED.crc"),
				[]byte(name), value, checksum(name, 0, value))
		}
		return r, c.SendBatch(ctx, &b).Close()
	})
	if swap && codeOf(err) == codeHeads {
		return false, nil
	}
	return err == nil, err
}
