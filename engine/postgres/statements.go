package postgres

import (
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/liap-tui/savepoint/engine"
)

// byKey ends a lateral subquery that looks up the machine t.key.
//
// The statements avoid plain joins. If ANALYZE has found a table tiny, PostgreSQL joins it by
// reading a whole index, and the session keeps that plan as the table grows. OFFSET 0 keeps the
// subquery from becoming a join. The target of an UPDATE or DELETE cannot be in a subquery, so it
// is matched by address (the fence keeps other writers from moving the row) or with = ANY. Neither
// lets the planner read a whole index. The values for both columns of an index come from the
// subquery, so that no plan searches by the second alone.
const byKey = "FROM @.machines WHERE key = t.key OFFSET 0"

// queue adds the SQL statements that execute p to the batch b. The batch must already contain the
// statement from writer.fence.
func (s *shard) queue(b *pgx.Batch, p *plan, tracking bool) {
	for _, stage := range p.stages {
		s.queuePurges(b, stage)
		s.queueNew(b, p, stage)
		s.queueHeads(b, p, stage, tracking)
		s.queueEvents(b, p, stage)
		s.queueTrims(b, stage)
		s.queueRestored(b, stage)
		s.queueSnapshots(b, stage)
	}
}

func (s *shard) queuePurges(b *pgx.Batch, stage []*change) {
	var keys column
	for _, c := range stage {
		if c.purge {
			keys = append(keys, []byte(c.machine))
		}
	}
	if keys == nil {
		return
	}
	b.Queue(s.sql(`WITH gone AS (DELETE FROM @.machines WHERE key = ANY ($1) RETURNING number, kind, schema, phase, deleted),
			events AS (DELETE FROM @.events WHERE number = ANY (ARRAY(SELECT number FROM gone))),
			snapshots AS (DELETE FROM @.snapshots WHERE number = ANY (ARRAY(SELECT number FROM gone))),
			trimmed AS (DELETE FROM @.trimmed WHERE number = ANY (ARRAY(SELECT number FROM gone)))
		INSERT INTO @.counts AS c SELECT kind, schema, phase, deleted, -count(*) FROM gone GROUP BY 1, 2, 3, 4
		ON CONFLICT (kind, schema, phase, deleted) DO UPDATE SET machines = c.machines + EXCLUDED.machines`), keys)
}

// column is a list of bytea values. pgx encodes a plain [][]byte several times more slowly.
type column = pgtype.FlatArray[[]byte]

// heads holds rows for the table machines as one slice per column, so that a single statement can
// take them all as array parameters.
type heads struct {
	keys, tokens, phases, heads column
	seqs, offsets               []int64
	kinds, schemas              []int64
	deleted                     []bool
	crcs                        []int32
}

func (h *heads) add(c *change) {
	w := c.last
	h.keys, h.tokens = append(h.keys, []byte(c.machine)), append(h.tokens, w.Token[:])
	h.phases, h.heads = append(h.phases, storedPhase(w.Phase)), append(h.heads, notNil(w.Head))
	h.seqs, h.offsets = append(h.seqs, int64(w.Seq)), append(h.offsets, int64(c.offset))
	h.kinds, h.schemas = append(h.kinds, int64(w.Kind)), append(h.schemas, int64(w.Schema))
	h.deleted = append(h.deleted, w.Deleted)
	h.crcs = append(h.crcs, headChecksum(c.machine, w.Seq, w.Token[:], w.Head))
}

// queueNew adds to b the statement that inserts the stage's new machines. If a machine already
// exists, the statement fails with a unique violation.
func (s *shard) queueNew(b *pgx.Batch, p *plan, stage []*change) {
	var h heads
	var numbers []int64
	for _, c := range stage {
		if c.create > 0 {
			h.add(c)
			numbers = append(numbers, int64(c.create))
		}
	}
	if numbers == nil {
		return
	}
	b.Queue(s.sql(`WITH new AS (
			INSERT INTO @.machines (key, token, phase, head, seq, pos, kind, schema, deleted, crc, number)
			SELECT t.key, t.token, t.phase, t.head, t.seq, s.pos - $12 + t.off, t.kind, t.schema, t.deleted, t.crc, s.number - $13 + t.number
			FROM unnest($1::bytea[], $2::bytea[], $3::bytea[], $4::bytea[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[], $9::boolean[], $10::integer[], $11::bigint[])
				AS t(key, token, phase, head, seq, off, kind, schema, deleted, crc, number), `+stateRow+` s
			RETURNING kind, schema, phase, deleted
		)
		INSERT INTO @.counts AS c SELECT kind, schema, phase, deleted, count(*) FROM new GROUP BY 1, 2, 3, 4
		ON CONFLICT (kind, schema, phase, deleted) DO UPDATE SET machines = c.machines + EXCLUDED.machines`),
		h.keys, h.tokens, h.phases, h.heads, h.seqs, h.offsets, h.kinds, h.schemas, h.deleted, h.crcs, numbers, int64(p.positions), int64(p.numbers))
}

// queueHeads adds to b the statement that updates the heads of the stage's existing machines. The
// statement aborts the transaction unless every head is what the writer expects.
func (s *shard) queueHeads(b *pgx.Batch, p *plan, stage []*change, tracking bool) {
	var h heads
	var expects []int64
	var was column
	var cuts, drops []int32
	var withEvent []bool
	for _, c := range stage {
		if c.create > 0 || c.purge {
			continue
		}
		h.add(c)
		expects = append(expects, int64(c.from.seq))
		if c.from.token == [16]byte{} {
			was = append(was, []byte{})
		} else {
			was = append(was, c.from.token[:])
		}
		cuts = append(cuts, number(c.trimTo > 0 || c.restore != nil))
		drops = append(drops, number(len(c.drops)+len(c.puts) > 0))
		withEvent = append(withEvent, c.leavesEvent())
	}
	if expects == nil {
		return
	}
	track := ""
	if tracking {
		track = ", changed = CASE WHEN t.with_event THEN m.changed ELSE s.writes END"
	}
	b.Queue(s.sql(`WITH u AS (
			UPDATE @.machines m SET token = t.token, phase = t.phase, head = t.head, seq = t.seq, pos = CASE WHEN t.off > 0 THEN s.pos - $15 + t.off ELSE m.pos END,
				kind = t.kind, schema = t.schema, deleted = t.deleted, crc = t.crc, cuts = m.cuts + t.cut, drops = m.drops + t.dropped`+track+`
			FROM unnest($1::bytea[], $2::bytea[], $3::bytea[], $4::bytea[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[], $9::boolean[], $10::integer[],
					$11::bigint[], $12::bytea[], $13::integer[], $14::integer[], $16::boolean[])
				AS t(key, token, phase, head, seq, off, kind, schema, deleted, crc, expect, was, cut, dropped, with_event),
				LATERAL (SELECT ctid, seq, token, kind, schema, phase, deleted `+byKey+`) o, `+stateRow+` s
			WHERE m.ctid = o.ctid AND o.seq = t.expect AND (t.was = '' OR t.was = o.token)
			RETURNING ROW(o.kind, o.schema, o.phase, o.deleted) IS DISTINCT FROM ROW(m.kind, m.schema, m.phase, m.deleted) AS moved,
				o.kind AS k, o.schema AS v, o.phase AS p, o.deleted AS d, m.kind, m.schema, m.phase, m.deleted
		), c AS (
			INSERT INTO @.counts AS c SELECT x.kind, x.schema, x.phase, x.deleted, sum(x.n) FROM (
				SELECT k, v, p, d, -1 FROM u WHERE moved UNION ALL SELECT kind, schema, phase, deleted, 1 FROM u WHERE moved
			) AS x(kind, schema, phase, deleted, n) GROUP BY 1, 2, 3, 4 HAVING sum(x.n) <> 0
			ON CONFLICT (kind, schema, phase, deleted) DO UPDATE SET machines = c.machines + EXCLUDED.machines
		)
		SELECT @.refuse('SV001', 'the head of a machine differs from what the writer expects') WHERE (SELECT count(*) FROM u) <> cardinality($1::bytea[])`),
		h.keys, h.tokens, h.phases, h.heads, h.seqs, h.offsets, h.kinds, h.schemas, h.deleted, h.crcs, expects, was, cuts, drops, int64(p.positions), withEvent)
}

func number(is bool) int32 {
	if is {
		return 1
	}
	return 0
}

// events holds rows for the table events as one slice per column, so that a single statement can
// take them all as array parameters.
type events struct {
	keys, names, froms, tos, actors, bytes column
	seqs, places, kinds, times             []int64
	origins                                []int16
	crcs                                   []int32
}

func (e *events) add(w *engine.Write, seq, place uint64, ev *engine.Event) {
	t := &ev.Terms
	e.keys, e.bytes = append(e.keys, []byte(w.Machine)), append(e.bytes, notNil(ev.Bytes))
	e.names, e.froms, e.tos, e.actors = append(e.names, []byte(t.Name)), append(e.froms, []byte(t.From)), append(e.tos, []byte(t.To)), append(e.actors, []byte(t.Actor))
	e.seqs, e.places = append(e.seqs, int64(seq)), append(e.places, int64(place))
	e.kinds, e.times, e.origins = append(e.kinds, int64(w.Kind)), append(e.times, t.Time), append(e.origins, int16(t.Origin))
	e.crcs = append(e.crcs, checksum(w.Machine, seq, ev.Bytes))
}

// insert adds to b the statement that inserts the events. positions is the number of positions that
// the group takes, and e.places holds each event's offset within those positions. If positions is
// 0, e.places holds absolute positions instead.
func (e *events) insert(s *shard, b *pgx.Batch, positions uint64) {
	if e.keys == nil {
		return
	}
	b.Queue(s.sql(`INSERT INTO @.events (number, seq, pos, kind, origin, at, name, "from", "to", actor, bytes, crc)
		SELECT m.number, t.seq, CASE WHEN $13::bigint > 0 THEN s.pos - $13::bigint + t.place ELSE t.place END, t.kind, t.origin, t.at, t.name, t.f, t.o, t.actor, t.bytes, t.crc
		FROM unnest($1::bytea[], $2::bigint[], $3::bigint[], $4::bigint[], $5::smallint[], $6::bigint[], $7::bytea[], $8::bytea[], $9::bytea[], $10::bytea[], $11::bytea[], $12::integer[])
			AS t(key, seq, place, kind, origin, at, name, f, o, actor, bytes, crc), LATERAL (SELECT number `+byKey+`) m, `+stateRow+` s`),
		e.keys, e.seqs, e.places, e.kinds, e.origins, e.times, e.names, e.froms, e.tos, e.actors, e.bytes, e.crcs, int64(positions))
}

func (s *shard) queueEvents(b *pgx.Batch, p *plan, stage []*change) {
	var e events
	for _, c := range stage {
		for i := range c.added {
			a := &c.added[i]
			e.add(a.write, a.seq, a.offset, a.event)
		}
	}
	e.insert(s, b, p.positions)
}

// queueTrims adds to b the statement that deletes trimmed events, and records their seqs and
// positions in the table trimmed. For a write with Restore, it deletes the events that
// queueRestored then replaces.
func (s *shard) queueTrims(b *pgx.Batch, stage []*change) {
	var keys column
	var first, upTo []int64
	for _, c := range stage {
		remove := func(from, to uint64) {
			keys, first, upTo = append(keys, []byte(c.machine)), append(first, int64(from)), append(upTo, int64(to))
		}
		switch w := c.restore; {
		case w != nil && w.InPlace:
			for i := range w.Restore {
				remove(w.Restore[i].Seq, w.Restore[i].Seq)
			}
		case w != nil:
			remove(0, w.Restore[len(w.Restore)-1].Seq)
		case c.trimTo > 0:
			remove(0, c.trimTo)
		}
	}
	if keys == nil {
		return
	}
	b.Queue(s.sql(`WITH gone AS (
			DELETE FROM @.events e USING unnest($1::bytea[], $2::bigint[], $3::bigint[]) AS t(key, first, upto), LATERAL (SELECT number, t.first, t.upto `+byKey+`) m
			WHERE e.number = ANY (ARRAY[m.number]) AND e.seq BETWEEN m.first AND m.upto RETURNING e.number, e.seq, e.pos
		)
		INSERT INTO @.trimmed SELECT number, max(seq), max(pos), array_agg(seq ORDER BY seq), array_agg(pos ORDER BY seq) FROM gone GROUP BY number`), keys, first, upTo)
}

// queueRestored adds to b the statements that insert restored events, and remove their entries from
// the table trimmed.
func (s *shard) queueRestored(b *pgx.Batch, stage []*change) {
	var e events
	for _, c := range stage {
		if c.restore == nil {
			continue
		}
		for i := range c.restore.Restore {
			o := &c.restore.Restore[i]
			e.add(c.restore, o.Seq, o.Pos, &o.Event)
		}
	}
	if e.keys == nil {
		return
	}
	e.insert(s, b, 0)
	b.Queue(s.sql(`WITH back AS (
			SELECT m.number, t.seq FROM unnest($1::bytea[], $2::bigint[]) AS t(key, seq), LATERAL (SELECT number `+byKey+`) m
		), old AS (
			DELETE FROM @.trimmed WHERE number = ANY (ARRAY(SELECT number FROM back)) RETURNING number, seqs, positions
		), rest AS (
			SELECT o.number, p.seq, p.pos FROM old o, unnest(o.seqs, o.positions) AS p(seq, pos) WHERE (o.number, p.seq) NOT IN (SELECT number, seq FROM back)
		)
		INSERT INTO @.trimmed SELECT number, max(seq), max(pos), array_agg(seq ORDER BY seq), array_agg(pos ORDER BY seq) FROM rest GROUP BY number`), e.keys, e.seqs)
}

func (s *shard) queueSnapshots(b *pgx.Batch, stage []*change) {
	var dropKeys, keys, bytes column
	var drops, seqs []int64
	var crcs []int32
	for _, c := range stage {
		for _, seq := range c.drops {
			dropKeys, drops = append(dropKeys, []byte(c.machine)), append(drops, int64(seq))
		}
		for i := range c.puts {
			put := &c.puts[i]
			keys, seqs = append(keys, []byte(c.machine)), append(seqs, int64(put.Seq))
			bytes, crcs = append(bytes, notNil(put.Bytes)), append(crcs, checksum(c.machine, put.Seq, put.Bytes))
		}
	}
	if drops != nil {
		b.Queue(s.sql(`DELETE FROM @.snapshots s USING unnest($1::bytea[], $2::bigint[]) AS t(key, seq), LATERAL (SELECT number, t.seq `+byKey+`) m
			WHERE s.number = ANY (ARRAY[m.number]) AND s.seq = ANY (ARRAY[m.seq])`), dropKeys, drops)
	}
	if seqs != nil {
		b.Queue(s.sql(`INSERT INTO @.snapshots SELECT m.number, t.seq, t.bytes, t.crc
			FROM unnest($1::bytea[], $2::bigint[], $3::bytea[], $4::integer[]) AS t(key, seq, bytes, crc), LATERAL (SELECT number `+byKey+`) m
			ON CONFLICT (number, seq) DO UPDATE SET bytes = EXCLUDED.bytes, crc = EXCLUDED.crc`), keys, seqs, bytes, crcs)
	}
}
