package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/liap-tui/savepoint/engine"
)

// LoadAll implements [engine.BulkLoader]. It calls item for the snapshots and events of each
// machine, and then end with its head. One statement reads hundreds of machines.
func (e *Engine) LoadAll(ctx context.Context, item func(engine.Item) error, end func(machine string, h engine.Head, kind uint32, schema uint64) error) error {
	l := bulkLoading{item: item, end: end}
	for l.ended == nil {
		err := e.read(searching(ctx), func(ctx context.Context, c *pgx.Conn) error {
			args := []any{[]byte(l.finished), scanPage, []byte(l.machine), l.part, l.seq}
			return e.queryChecked(ctx, c, bulkPage, args, l.take)
		})
		if err != nil {
			return err
		}
	}
	if errors.Is(l.ended, engine.Stop) {
		return nil
	}
	return l.ended
}

// bulkPage selects the contents of the $2 machines after $1, except for the rows up to ($3, $4, $5).
// The column part is an engine.Part, or 3 for a head.
const bulkPage = `SELECT m.key, x.*, m.number, m.token, m.kind, m.schema
	FROM (SELECT * FROM @.machines WHERE key > $1 ORDER BY key LIMIT $2) m, LATERAL (
		SELECT 1 AS part, seq, 0::bigint, bytes, crc FROM @.snapshots WHERE number = m.number UNION ALL
		SELECT 2, seq, pos, bytes, crc FROM @.events WHERE number = m.number AND seq <= m.seq UNION ALL
		SELECT 3, m.seq, m.pos, m.head, m.crc
	) x WHERE (m.key, x.part, x.seq) > ($3, $4, $5) ORDER BY m.key, x.part, x.seq`

// bulkLoading is the state of one call to LoadAll.
type bulkLoading struct {
	item func(engine.Item) error
	end  func(string, engine.Head, uint32, uint64) error

	finished string // the last machine that was passed to end
	ended    error  // a callback's error, or Stop

	// The last row that was delivered, after which a page resumes if its connection is lost.
	machine string
	part    int32
	seq     int64
}

// take delivers the rows of one page.
func (l *bulkLoading) take(rows pgx.Rows) error {
	var key, bytes, token pgtype.DriverBytes
	var row headRow
	var kind, schema int64
	into := []any{&key, &l.part, &row.seq, &row.pos, &bytes, &row.crc, &row.number, &token, &kind, &schema}
	empty := true
	for l.ended == nil && rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		empty = false
		l.machine, l.seq = string(key), row.seq
		row.bytes, row.token = bytes, token
		switch engine.Part(l.part) {
		case engine.PartSnapshot:
			l.ended = l.item(l.itemOf(&row, "snapshot"))
		case engine.PartEvent:
			l.ended = l.item(l.itemOf(&row, "event"))
		default:
			h := row.head()
			h.Err = row.check(l.machine)
			l.ended = l.end(l.machine, h, uint32(kind), uint64(schema))
			l.finished = l.machine
		}
	}
	if empty && l.ended == nil && rows.Err() == nil {
		l.ended = engine.Stop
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
