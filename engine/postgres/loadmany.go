package postgres

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/liap-tui/savepoint/engine"
)

// LoadMany implements [engine.BulkLoader]. It reads hundreds of machines with one statement.
func (o *Owned) LoadMany(ctx context.Context, machines []string, snapshots bool, item func(engine.Item) error, end func(machine string, h engine.Head, kind uint32, schema uint64) error) error {
	return o.loadMany(ctx, machines, snapshots, item, end)
}

// LoadMany implements [engine.BulkLoader]. It reads hundreds of machines with one statement.
func (s *shared) LoadMany(ctx context.Context, machines []string, snapshots bool, item func(engine.Item) error, end func(machine string, h engine.Head, kind uint32, schema uint64) error) error {
	return s.loadMany(ctx, machines, snapshots, item, end)
}

// loadMany implements LoadMany. If shardEngine had that method, Owned and shared would count as
// wrappers.
func (r *reader) loadMany(ctx context.Context, machines []string, snapshots bool, item func(engine.Item) error, end func(machine string, h engine.Head, kind uint32, schema uint64) error) error {
	for some := range slices.Chunk(machines, scanPage) {
		keys := make(column, len(some))
		for i, machine := range some {
			keys[i] = []byte(machine)
		}
		l := bulkLoading{item: item, end: end}
		err := r.read(searching(ctx), func(ctx context.Context, c *pgx.Conn) error {
			return r.queryChecked(ctx, c, bulkPage, []any{keys, snapshots, []byte(l.machine), l.part, l.seq}, l.take)
		})
		switch {
		case err != nil || errors.Is(l.ended, engine.Stop):
			return err
		case l.ended != nil:
			return l.ended
		case l.unfinished != 0: // It was purged while the connection was lost.
			return engine.ErrChanged
		}
	}
	return nil
}

// bulkPage selects the contents of the machines $1, except for the rows up to ($3, $4, $5). The
// column part is an engine.Part, or 3 for a head.
const bulkPage = `SELECT m.key, x.*, m.number, m.token, m.kind, m.schema
	FROM (SELECT * FROM @.machines WHERE key = ANY($1) ORDER BY key) m, LATERAL (
		SELECT 1 AS part, seq, 0::bigint, bytes, crc FROM @.snapshots WHERE number = m.number AND $2 UNION ALL
		SELECT 2, seq, pos, bytes, crc FROM @.events WHERE number = m.number AND seq <= m.seq UNION ALL
		SELECT 3, m.seq, m.pos, m.head, m.crc
	) x WHERE (m.key, x.part, x.seq) > ($3, $4, $5) ORDER BY m.key, x.part, x.seq`

// bulkLoading is the state of one page of LoadMany.
type bulkLoading struct {
	item  func(engine.Item) error
	end   func(string, engine.Head, uint32, uint64) error
	ended error // a callback's error, or ErrChanged

	// The last row that was delivered, after which the page resumes if its connection is lost.
	machine    string
	part       int32
	seq        int64
	unfinished uint64 // the machine's number, or 0 if the row was its head
	token      [16]byte
}

// take delivers the rows of one attempt.
func (l *bulkLoading) take(rows pgx.Rows) error {
	var key, bytes, token pgtype.DriverBytes
	var row headRow
	var kind, schema int64
	into := []any{&key, &l.part, &row.seq, &row.pos, &bytes, &row.crc, &row.number, &token, &kind, &schema}
	for l.ended == nil && rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		row.bytes, row.token = bytes, token
		h := row.head()
		if l.unfinished != 0 && (h.Number != l.unfinished || h.Token != l.token) {
			l.ended = engine.ErrChanged
			break
		}
		l.machine, l.seq = string(key), row.seq
		l.unfinished, l.token = h.Number, h.Token
		switch engine.Part(l.part) {
		case engine.PartSnapshot:
			l.ended = l.item(l.itemOf(&row, "snapshot"))
		case engine.PartEvent:
			l.ended = l.item(l.itemOf(&row, "event"))
		default:
			if err := row.check(l.machine); err != nil {
				h = engine.Head{Number: h.Number, Err: err}
			}
			l.ended = l.end(l.machine, h, uint32(kind), uint64(schema))
			l.unfinished = 0
			l.seq = stored(engine.All) // A later head of this machine must not be delivered too.
		}
	}
	return rows.Err()
}

// itemOf returns the snapshot or event in the current row.
func (l *bulkLoading) itemOf(row *headRow, part string) engine.Item {
	it := engine.Item{Part: engine.Part(l.part), Seq: uint64(row.seq), Last: uint64(row.seq)}
	if checksum(l.machine, it.Seq, row.bytes) != row.crc {
		it.Err = damage(l.machine, part, it.Seq)
		return it
	}
	it.Pos, it.Bytes = uint64(row.pos), row.bytes
	return it
}
