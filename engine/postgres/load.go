package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The maximum number of items that Load reads per statement.
var (
	snapshotPage = threshold.New("postgres.snapshotPage", 32, 1)
	eventPage    = threshold.New("postgres.eventPage", 512, 1)
)

// loading is the state of one call to Load. The first round trip reads the head and a page each of
// snapshots and events, which is enough for most machines. Further pages are read in one
// transaction, or in a new one if the connection is lost. Load fails with ErrChanged if data of the
// machine is removed between two transactions.
type loading struct {
	*reader
	machine string
	want    engine.LoadRange
	fn      func(engine.Item) error

	row         headRow
	cuts, drops int32
	begun       bool  // the head was read
	inEvents    bool  // all snapshots were delivered
	floor       int64 // events in (floor, ceiling] are still to be delivered
	ceiling     int64
	snapshots   struct{ floor, ceiling int64 }
	given       int
	ended       error // fn's error, or Stop
}

// load implements Load of engine.Engine.
func (r *reader) load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	l := loading{reader: r, machine: machine, want: want, fn: fn, floor: stored(want.After), ceiling: stored(want.To), inEvents: want.Snapshot == engine.NoSnapshot}
	l.snapshots.floor, l.snapshots.ceiling = -1, stored(want.SnapshotTo)
	var err error
	if l.inEvents && !want.Events && r.writer != nil && r.writer.lease == nil {
		l.row, err = r.sharedHead(ctx, machine)
	} else {
		err = r.read(ctx, l.run)
	}
	if err != nil {
		return engine.Head{}, err
	}
	if l.ended != nil && !errors.Is(l.ended, engine.Stop) {
		return engine.Head{}, l.ended
	}
	if l.row.number == 0 {
		return engine.Head{}, nil
	}
	if err := l.row.check(machine); err != nil {
		return engine.Head{Number: uint64(l.row.number)}, err
	}
	return l.row.head(), nil
}

// run reads and delivers the items that have not been delivered yet. If the connection is lost, it
// can be called again with a new one.
func (l *loading) run(ctx context.Context, c *pgx.Conn) error {
	more, err := l.page(ctx, c, false)
	if err != nil || !more {
		return err
	}
	tx, err := c.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	for more && err == nil {
		more, err = l.page(ctx, c, true)
	}
	return err
}

// page reads and delivers the next page of items, and reports whether there may be more. The first
// call, which is outside a transaction, reads both snapshots and events to save a round trip.
// Within a transaction, each call reads only snapshots or only events.
func (l *loading) page(ctx context.Context, c *pgx.Conn, inTransaction bool) (more bool, err error) {
	var b pgx.Batch
	l.queueHead(&b)
	left := l.left(snapshotPage)
	full := false // whether the page was full, so that more items may follow
	if !l.inEvents {
		l.queueSnapshots(&b, left, &full)
	}
	events := l.want.Events && l.floor < l.ceiling && (l.inEvents || !inTransaction)
	if events {
		l.queueEvents(&b, &full)
	}
	if err := l.sendChecked(ctx, c, &b); err != nil {
		return false, err
	}
	switch {
	case l.ended != nil, l.row.number == 0:
		return false, nil
	case !l.inEvents: // There are more snapshots, so no events were delivered.
		return true, nil
	}
	return full || (l.want.Events && !events && l.floor < l.ceiling), nil
}

// left returns how many items to read next: the page size, or fewer if the Load's limit is closer.
func (l *loading) left(page int) int {
	if l.want.Limit > 0 {
		page = min(page, l.want.Limit-l.given)
	}
	return page
}

// queueHead adds a read of the machine's head to b. The first such read sets l.row. Later ones end
// the Load with ErrChanged if data that remains to be delivered may have been removed or replaced.
func (l *loading) queueHead(b *pgx.Batch) {
	b.Queue(l.shard.sql("SELECT number, seq, pos, token, head, crc, cuts, drops FROM @.machines WHERE key = $1"), []byte(l.machine)).Query(func(rows pgx.Rows) error {
		var h headRow
		var cuts, drops int32
		for rows.Next() {
			if err := rows.Scan(&h.number, &h.seq, &h.pos, &h.token, &h.bytes, &h.crc, &cuts, &drops); err != nil {
				return err
			}
		}
		if err := rows.Err(); err != nil {
			return err
		}
		if !l.begun {
			l.begun = true
			l.row = h
			l.cuts = cuts
			l.drops = drops
			if h.check(l.machine) == nil {
				l.ceiling = min(l.ceiling, h.seq)
			}
		} else if h.number != l.row.number || cuts != l.cuts || (!l.inEvents && drops != l.drops) {
			l.ended = engine.ErrChanged
		}
		return nil
	})
}

func (l *loading) queueSnapshots(b *pgx.Batch, limit int, full *bool) {
	order := " ORDER BY seq LIMIT $4"
	if l.want.Snapshot == engine.NewestSnapshot {
		limit = 1
	}
	if l.want.Newest || l.want.Snapshot == engine.NewestSnapshot {
		order = " ORDER BY seq DESC LIMIT $4"
	}
	b.Queue(l.shard.sql("SELECT seq, bytes, crc FROM @.snapshots WHERE number = (SELECT number FROM @.machines WHERE key = $1) AND seq > $2 AND seq <= $3"+order),
		[]byte(l.machine), l.snapshots.floor, l.snapshots.ceiling, limit).Query(func(rows pgx.Rows) error {
		n := 0
		for rows.Next() {
			var seq int64
			var bytes pgtype.DriverBytes
			var crc int32
			if err := rows.Scan(&seq, &bytes, &crc); err != nil {
				return err
			}
			n++
			if l.ended != nil {
				continue
			}
			l.deliver(engine.Item{Part: engine.PartSnapshot, Seq: uint64(seq), Bytes: bytes}, "snapshot", crc)
			switch {
			case l.want.Snapshot == engine.NewestSnapshot:
				l.floor, l.snapshots.floor = max(l.floor, seq), l.snapshots.ceiling
			case l.want.Newest:
				l.snapshots.ceiling = seq - 1
			default:
				l.snapshots.floor = seq
			}
		}
		l.inEvents = n < limit || l.want.Snapshot == engine.NewestSnapshot
		*full = !l.inEvents
		return rows.Err()
	})
}

// queueEvents adds a read of the next page of events to b. If only the latest snapshot is wanted,
// and b also reads that snapshot, the page starts after it.
func (l *loading) queueEvents(b *pgx.Batch, full *bool) {
	limit, order := l.left(eventPage), " ORDER BY seq LIMIT $4"
	if l.want.Newest {
		order = " ORDER BY seq DESC LIMIT $4"
	}
	after, args := "$2", []any{[]byte(l.machine), l.floor, l.ceiling, limit}
	if l.want.Snapshot == engine.NewestSnapshot && !l.inEvents {
		after = "GREATEST($2, (SELECT max(seq) FROM @.snapshots WHERE number = (SELECT number FROM @.machines WHERE key = $1) AND seq <= $5))"
		args = append(args, l.snapshots.ceiling)
	}
	b.Queue(l.shard.sql("SELECT seq, pos, bytes, crc FROM @.events WHERE number = (SELECT number FROM @.machines WHERE key = $1) AND seq > "+after+" AND seq <= $3"+order), args...).Query(func(rows pgx.Rows) error {
		n := 0
		for rows.Next() {
			var seq, pos int64
			var bytes pgtype.DriverBytes
			var crc int32
			if err := rows.Scan(&seq, &pos, &bytes, &crc); err != nil {
				return err
			}
			n++
			if l.ended != nil || !l.inEvents {
				continue
			}
			l.deliver(engine.Item{Part: engine.PartEvent, Seq: uint64(seq), Pos: uint64(pos), Bytes: bytes}, "event", crc)
			if l.want.Newest {
				l.ceiling = seq - 1
			} else {
				l.floor = seq
			}
		}
		*full = *full || n == limit
		return rows.Err()
	})
}

// deliver passes an item to fn. A corrupt item is passed with an error instead of its bytes.
func (l *loading) deliver(it engine.Item, part string, crc int32) {
	it.Last = it.Seq
	if checksum(l.machine, it.Seq, it.Bytes) != crc {
		it.Bytes, it.Pos, it.Err = nil, 0, damage(l.machine, part, it.Seq)
	}
	l.ended = l.fn(it)
	l.given++
	if l.ended == nil && l.given == l.want.Limit {
		l.ended = engine.Stop
	}
}
