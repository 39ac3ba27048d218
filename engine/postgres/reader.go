package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A reader runs all read-only statements, on pooled connections. The statements in a batch see a
// consistent snapshot.
type reader struct {
	shard   *shard
	pool    *pool
	slots   semaphore // limits the shard's reads, so that it cannot occupy the entire pool
	writer  *writer   // nil if the engine is read-only
	timeout time.Duration
	closed  chan struct{}

	progress  atomic.Uint64 // increases whenever a read gets a sign of life; see watchdog
	headReads headReads

	reading  context.Context // cancels all reads shortly after Close
	endReads context.CancelFunc
}

func (r *reader) isClosed() bool {
	select {
	case <-r.closed:
		return true
	default:
		return false
	}
}

// read calls do with a connection, and retries if the connection is lost. do must return only
// errors from the connection, and must resume where it left off when it is called again.
func (r *reader) read(ctx context.Context, do func(ctx context.Context, c *pgx.Conn) error) error {
	caller := ctx
	ctx, dog := r.startWatchdog(ctx)
	defer dog.stop()
	defer context.AfterFunc(r.reading, dog.stop)()
	failure := errSilent // why the latest attempt failed
	until := time.Now().Add(r.timeout)
	pauses := pace.Backoff{First: firstWait, Max: maxWait}
	for {
		if r.isClosed() {
			return engine.ErrClosed
		}
		if err := caller.Err(); err != nil {
			return err
		}
		if context.Cause(ctx) == errSilent {
			return r.shard.explain(fmt.Errorf("%w: %w", engine.ErrUnavailable, failure))
		}
		lost, err := r.once(ctx, dog, do)
		switch {
		case caller.Err() != nil && !r.isClosed():
			return caller.Err()
		case err == nil:
			return nil
		case r.isClosed():
			return engine.ErrClosed
		case ctx.Err() != nil:
			continue
		case !lost:
			return r.shard.explain(err)
		case time.Now().After(until):
			return r.shard.explain(fmt.Errorf("%w: %w", engine.ErrUnavailable, err))
		}
		failure = err
		_ = pauses.Rest(ctx)
		ctx = context.WithValue(ctx, again{}, true)
	}
}

// once makes one attempt to call do with a pooled connection. If it fails, lost reports whether the
// cause may be temporary, such as a lost connection, so that a retry may succeed.
func (r *reader) once(ctx context.Context, dog *watchdog, do func(ctx context.Context, c *pgx.Conn) error) (lost bool, err error) {
	if err := r.shard.witness.Err(); err != nil {
		return false, err
	}
	if r.writer != nil {
		if err := r.writer.resolveDoubt(ctx); err != nil {
			return true, err
		}
	}
	dog.queued.Store(true)
	select {
	case r.slots <- struct{}{}:
		dog.queued.Store(false)
		defer r.slots.release()
	case <-r.closed:
		return false, engine.ErrClosed
	case <-ctx.Done():
		return false, ctx.Err()
	}
	c, err := r.pool.acquire(ctx)
	if err != nil {
		return true, err
	}
	defer r.pool.release(c)
	dog.attach(c.Conn())
	defer dog.socket.Store(nil)
	if err = do(ctx, c.Conn()); err == nil {
		dog.alive()
	}
	return c.Conn().IsClosed() || temporary(err), err
}

// one runs a query that returns a single row, and scans the row into the destinations in into.
func (r *reader) one(ctx context.Context, sql string, args []any, into ...any) error {
	return r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, r.shard.sql(sql), args...).Scan(into...)
	})
}

// stored converts a seq or position to a bigint for use as a bound in a query. Values above
// engine.MaxSeq, such as engine.All, become MaxSeq+1, which is larger than any stored value.
func stored(n uint64) int64 { return int64(min(n, engine.MaxSeq+1)) }

// note implements Note of engine.Engine.
func (r *reader) note(ctx context.Context, name string) (value []byte, err error) {
	var crc int32
	var found bool
	err = r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return r.queryChecked(ctx, c, "SELECT value, crc FROM @.notes WHERE name = $1", []any{[]byte(name)}, func(rows pgx.Rows) error {
			found = rows.Next()
			if found {
				return rows.Scan(&value, &crc)
			}
			return rows.Err()
		})
	})
	switch {
	case err != nil || !found:
		return nil, err
	case crc != checksum(name, 0, value):
		return nil, fmt.Errorf("%w: note %q of shard %q: %w", engine.ErrCorrupt, name, r.shard.name, errChecksum)
	}
	return value, err
}

// noteNames implements Notes of engine.Engine.
func (r *reader) noteNames(ctx context.Context) (names []string, err error) {
	err = r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		names = nil
		rows, err := c.Query(ctx, r.shard.sql("SELECT name FROM @.notes ORDER BY name"))
		if err != nil {
			return err
		}
		var name []byte
		_, err = pgx.ForEachRow(rows, []any{&name}, func() error {
			names = append(names, string(name))
			return nil
		})
		return err
	})
	return names, err
}

// written implements Written of engine.Engine.
func (r *reader) written(ctx context.Context, machine string) (kind uint32, schema uint64, err error) {
	var k, v int64
	err = r.one(ctx, "SELECT kind, schema FROM @.machines WHERE key = $1", []any{[]byte(machine)}, &k, &v)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, 0, nil
	}
	return uint32(k), uint64(v), err
}

// counts implements Counts of engine.Engine.
func (r *reader) counts(ctx context.Context) (out []engine.Count, err error) {
	err = r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		out = []engine.Count{}
		rows, err := c.Query(ctx, r.shard.sql("SELECT kind, schema, phase, deleted, machines FROM @.counts WHERE machines <> 0"))
		if err != nil {
			return err
		}
		var kind, schema, machines int64
		var phase []byte
		var deleted bool
		_, err = pgx.ForEachRow(rows, []any{&kind, &schema, &phase, &deleted, &machines}, func() error {
			out = append(out, engine.Count{Kind: uint32(kind), Schema: uint64(schema), Phase: string(phase), Deleted: deleted, Machines: machines})
			return nil
		})
		return err
	})
	slices.SortFunc(out, engine.Count.Compare)
	return out, err
}

// size implements Size of engine.Engine.
func (r *reader) size(ctx context.Context) (s engine.Size, err error) {
	err = r.one(ctx, `SELECT (SELECT coalesce(sum(machines), 0)::bigint FROM @.counts),
		(SELECT coalesce(sum(pg_total_relation_size(c.oid)), 0)::bigint FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relkind = 'r')`,
		[]any{r.shard.name}, &s.Machines, &s.FileBytes)
	return s, err
}

// buckets implements Buckets of engine.Engine, with a bucket for each table. It reads every row.
func (r *reader) buckets(ctx context.Context) (u engine.Usage, err error) {
	size, err := r.size(ctx)
	if err != nil {
		return u, err
	}
	err = r.read(searching(ctx), func(ctx context.Context, c *pgx.Conn) error {
		u = engine.Usage{FileBytes: size.FileBytes}
		var b pgx.Batch
		b.Queue("SELECT set_config('enable_seqscan', 'on', true)")
		b.Queue(r.shard.sql(`SELECT 'events', count(*), 16 * count(*), coalesce(sum(octet_length(bytes)), 0)::bigint FROM @.events UNION ALL
			SELECT 'machines', count(*), coalesce(sum(octet_length(key)), 0)::bigint, coalesce(sum(octet_length(head)), 0)::bigint FROM @.machines UNION ALL
			SELECT 'notes', count(*), coalesce(sum(octet_length(name)), 0)::bigint, coalesce(sum(octet_length(value)), 0)::bigint FROM @.notes UNION ALL
			SELECT 'snapshots', count(*), 16 * count(*), coalesce(sum(octet_length(bytes)), 0)::bigint FROM @.snapshots ORDER BY 1`)).Query(func(rows pgx.Rows) error {
			var bucket engine.Bucket
			_, err := pgx.ForEachRow(rows, []any{&bucket.Name, &bucket.Entries, &bucket.KeyBytes, &bucket.ValueBytes}, func() error {
				u.Buckets = append(u.Buckets, bucket)
				return nil
			})
			return err
		})
		return c.SendBatch(ctx, &b).Close()
	})
	return u, err
}

// heading is a machine's key together with its head.
type heading struct {
	machine string
	head    engine.Head
}

// scanPage is the number of heads that are read per statement.
var scanPage = threshold.New("postgres.scanPage", 500, 1)

// scan implements Scan of engine.Engine.
func (r *reader) scan(ctx context.Context, prefix, after string, limit int, fn func(machine string, h engine.Head) error) error {
	for {
		want := scanPage
		if limit > 0 {
			want = min(want, limit)
		}
		page, err := r.headings(ctx, prefix, after, want)
		if err != nil {
			return err
		}
		if err := passHeads(ctx, page, fn); errors.Is(err, engine.Stop) {
			return nil
		} else if err != nil {
			return err
		}
		limit -= len(page)
		if len(page) < want || limit == 0 {
			return nil
		}
		after = page[len(page)-1].machine
	}
}

// heads implements Heads of engine.Engine.
func (r *reader) heads(ctx context.Context, machines []string, fn func(machine string, h engine.Head) error) error {
	for some := range slices.Chunk(machines, scanPage) {
		keys := make(column, len(some))
		for i, machine := range some {
			keys[i] = []byte(machine)
		}
		page, err := r.headRows(ctx, "key = ANY($1) ORDER BY key", keys)
		if err != nil {
			return err
		}
		if err := passHeads(ctx, page, fn); errors.Is(err, engine.Stop) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

func passHeads(ctx context.Context, page []heading, fn func(machine string, h engine.Head) error) error {
	for i := range page {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := fn(page[i].machine, page[i].head); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) headings(ctx context.Context, prefix, after string, limit int) (page []heading, err error) {
	within, args := "", []any{[]byte(after), []byte(prefix), limit}
	if end := keyAfter(prefix); end != nil {
		within, args = " AND key < $4", append(args, end)
	}
	return r.headRows(ctx, "key > $1 AND key >= $2"+within+" ORDER BY key LIMIT $3", args...)
}

// headRows returns the keys and heads of the rows in the table machines that the SQL condition
// where selects.
func (r *reader) headRows(ctx context.Context, where string, args ...any) (page []heading, err error) {
	err = r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		page = nil
		return r.queryChecked(ctx, c, "SELECT key, number, seq, pos, token, head, crc FROM @.machines WHERE "+where, args, func(rows pgx.Rows) error {
			for rows.Next() {
				var key []byte
				var h headRow
				if err := rows.Scan(&key, &h.number, &h.seq, &h.pos, &h.token, &h.bytes, &h.crc); err != nil {
					return err
				}
				at := heading{machine: string(key), head: h.head()}
				at.head.Err = h.check(at.machine)
				if at.head.Err != nil {
					at.head = engine.Head{Number: at.head.Number, Err: at.head.Err}
				}
				page = append(page, at)
			}
			return rows.Err()
		})
	})
	return page, err
}

// keyAfter returns the smallest key that sorts after all keys with the given prefix, or nil if
// there is none.
func keyAfter(prefix string) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return append([]byte(prefix[:i]), prefix[i]+1)
		}
	}
	return nil
}

// headRow is a head as stored in the table machines.
type headRow struct {
	number, seq, pos int64
	token, bytes     []byte
	crc              int32
}

func (h *headRow) head() engine.Head {
	out := engine.Head{Number: uint64(h.number), Seq: uint64(h.seq), Pos: uint64(h.pos), Bytes: h.bytes}
	copy(out.Token[:], h.token)
	return out
}

// check returns a *Damage if the head does not match its checksum.
func (h *headRow) check(machine string) error {
	if h.crc == headChecksum(machine, uint64(h.seq), h.token, h.bytes) {
		return nil
	}
	return damage(machine, "head", 0)
}
