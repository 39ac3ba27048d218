package postgres

import (
	"context"
	"encoding/binary"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/liap-tui/savepoint/engine"
)

// appendRecord is the SQL for the fast path that appends one record to one machine, which is what
// most transactions of a single writer do. It is faster than the general statements in
// statements.go. It is incomplete, and must be appended to the result of fenceText. If the
// machine's head is not what the writer expects, the statement tries to insert an event with a NULL
// machine number, and so fails.
const appendRecord = `, m AS (
		UPDATE @.machines AS m SET token = $6, head = $7, seq = $8::bigint, pos = s.pos, crc = $9 FROM s
		WHERE key = $10 AND seq = $11::bigint AND ($12::bytea = '' OR token = $12::bytea) AND kind = $13 AND schema = $14 AND phase = $15 AND deleted = $16 RETURNING number
	)
	INSERT INTO @.events (number, seq, pos, kind, origin, at, name, "from", "to", actor, bytes, crc)
	SELECT (SELECT number FROM m), $8::bigint, s.pos, $13::bigint, $17::smallint, $18::bigint, $19::bytea, $20::bytea, $21::bytea, $22::bytea, $23::bytea, $24::integer FROM s
	RETURNING pos, (SELECT heard FROM s)`

// counted identifies the row of the table counts that a machine is counted in. It is cached in the
// machine's engine.Memo. appendRecord does not update the counts, so it may be used only if the
// write leaves the machine in the same row.
type counted engine.Count

func countedOf(w *engine.Write) counted {
	return counted{Kind: w.Kind, Schema: w.Schema, Phase: w.Phase, Deleted: w.Deleted}
}

// isCounted reports whether, according to w.Memo, the machine is already counted under the kind,
// schema version, phase and deleted flag of w. In that case, w does not change the counts.
func isCounted(w *engine.Write) bool {
	known, ok := w.Memo.Known.(counted)
	return ok && known == countedOf(w)
}

// remember saves in each machine's engine.Memo which row of the table counts the machine is now
// counted in. It is called after the plan has been committed.
func (p *plan) remember() {
	for _, stage := range p.stages {
		for _, c := range stage {
			if c.last != nil && c.last.Memo != nil && !isCounted(c.last) {
				c.last.Memo.Known = countedOf(c.last)
			}
		}
	}
}

// single returns the plan's only change if appendRecord can store it, and nil otherwise.
func (p *plan) single() *change {
	if len(p.stages) != 1 || len(p.stages[0]) != 1 || p.uncertain {
		return nil
	}
	c := p.stages[0][0]
	if c.create > 0 || len(c.added) != 1 || len(c.drops)+len(c.puts) > 0 || c.added[0].seq != c.last.Seq {
		return nil
	}
	if c.last.Memo == nil || !isCounted(c.last) {
		return nil
	}
	return c
}

// parameters holds a statement's parameters in PostgreSQL's binary format. This saves pgx from
// looking up their encodings on every write.
type parameters struct {
	values  [][]byte
	scratch []byte
}

func (p *parameters) bytes(all ...[]byte) { p.values = append(p.values, all...) }

func (p *parameters) int64(n int64) { p.add(binary.BigEndian.AppendUint64(p.scratch, uint64(n))) }
func (p *parameters) int32(n int32) { p.add(binary.BigEndian.AppendUint32(p.scratch, uint32(n))) }
func (p *parameters) int16(n int16) { p.add(binary.BigEndian.AppendUint16(p.scratch, uint16(n))) }
func (p *parameters) bool(is bool)  { p.add(append(p.scratch, byte(number(is)))) }

// add adds a parameter that was appended to scratch. b is the result of the append.
func (p *parameters) add(b []byte) {
	p.values, p.scratch = append(p.values, b[len(p.scratch):]), b
}

var binaryFormat = []int16{pgx.BinaryFormatCode}

// sendSingle uses appendRecord to store the change that plan.single returned. If this writer is no
// longer allowed to write, it stores nothing, and returns a nil error and a receipt whose wrote
// field is false.
func (w *writer) sendSingle(ctx context.Context, c *pgx.Conn, positions uint64, one *change) (r receipt, err error) {
	last, event := one.last, one.added[0].event
	terms, was := &event.Terms, []byte{}
	if one.from.token != [16]byte{} {
		was = one.from.token[:]
	}
	p := parameters{make([][]byte, 0, 24), make([]byte, 0, 96)}
	p.int64(int64(positions))
	p.int64(0)
	p.int64(w.lease.microseconds())
	p.bytes(w.node[:])
	p.int64(w.epoch)
	p.bytes(last.Token[:], notNil(last.Head))
	p.int64(int64(last.Seq))
	p.int32(headChecksum(one.machine, last.Seq, last.Token[:], last.Head))
	p.bytes([]byte(one.machine))
	p.int64(int64(one.from.seq))
	p.bytes(was)
	p.int64(int64(last.Kind))
	p.int64(int64(last.Schema))
	p.bytes(storedPhase(last.Phase))
	p.bool(last.Deleted)
	p.int16(int16(terms.Origin))
	p.int64(terms.Time)
	p.bytes([]byte(terms.Name), []byte(terms.From), []byte(terms.To), []byte(terms.Actor), notNil(event.Bytes))
	p.int32(checksum(one.machine, last.Seq, event.Bytes))
	rows := c.PgConn().ExecStatement(ctx, w.append, p.values, binaryFormat, binaryFormat)
	if rows.NextRow() {
		got := rows.Values()
		r = receipt{pos: binary.BigEndian.Uint64(got[0]), heard: got[1][0] != 0, wrote: true, renewed: true}
	}
	if _, err := rows.Close(); err != nil {
		return receipt{}, err
	}
	return r, nil
}

// prepareAppend prepares appendRecord in a new session.
func (w *writer) prepareAppend(ctx context.Context, c *pgx.Conn) (*pgconn.StatementDescription, error) {
	return c.Prepare(ctx, "savepoint_append", w.shard.sql(w.fenceText()+appendRecord))
}
