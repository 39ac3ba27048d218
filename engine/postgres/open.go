package postgres

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// Open opens a shard of the database at url, creating the shard if it does not exist. The url is a
// PostgreSQL URL or a list of settings, as psql accepts them: the servers, the role, TLS (sslmode,
// sslrootcert) and target_session_attrs. Engines with the same url share their connections for
// reads; pool_max_conns limits the concurrent reads of each shard, and defaults to 4.
//
// The result is an [*Owned] unless Options.Shared or Options.ReadOnly is set. If you pass it to
// savepoint.Open as Options.Engine, savepoint.DB.Close closes it; otherwise you must close it.
//
// If the url points to the connection pooler pgbouncer, the pooler must be in session mode. Open
// checks this before it changes anything.
//
// Errors match engine.ErrUnavailable, engine.ErrLocked (the message includes the owner's address),
// engine.ErrForeign, engine.ErrNewer or fs.ErrPermission. If Options.ReadOnly is set and the shard
// does not exist, the error matches fs.ErrNotExist.
//
// ctx applies only to Open, not to the lifetime of the engine. While Open waits for a live owner
// it only reads, so neither waiting nor canceling ctx affects that owner.
func Open(ctx context.Context, url string, o Options) (engine.Engine, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("postgres: %w", err)
	}
	s, err := newShard(url, &o)
	if err != nil {
		return nil, fmt.Errorf("postgres: %w", err)
	}
	e := &shardEngine{
		reader: &reader{shard: s, pool: joinPool(url, s), slots: make(semaphore, s.reads), timeout: o.Timeout, closed: make(chan struct{})},
		limits: engine.Limits{AtomicAcross: true, MaxStep: o.MaxStep, MaxKey: maxKey, InPlace: true},
	}
	e.reading, e.endReads = context.WithCancel(context.Background())
	if err := e.open(ctx, &o); err != nil {
		e.pool.leave(s)
		return nil, fmt.Errorf("postgres: open %w", s.explain(err))
	}
	if o.Shared || o.ReadOnly {
		return &shared{e}, nil
	}
	return &Owned{e}, nil
}

// maxKey is the maximum length of a machine's key. An index entry is limited to about 2,700 bytes.
const maxKey = 2000

func (e *shardEngine) open(ctx context.Context, o *Options) (err error) {
	began := time.Now()
	w := newWriter(e.shard, o)
	w.pool = e.pool
	if err := w.whileFull(ctx, func() error { return w.within(ctx, 0, w.startPool) }); err != nil {
		return err
	}
	if o.ReadOnly {
		err = w.whileFull(ctx, func() error { return e.openFollower(ctx, w) })
	} else {
		err = e.openWriter(ctx, w, o)
	}
	if err != nil {
		return err
	}
	e.news = newNotifier(e.reader)
	e.background, e.cancel = context.WithCancel(context.Background())
	if e.writer != nil {
		e.tasks.Go(func() { e.writer.keep(e.background) })
		e.tasks.Go(func() { e.news.run(e.background, e.writer.node) })
		if !e.shard.upgraded() {
			e.tasks.Go(func() { e.upgrade(e.background) })
		}
	}
	e.report.Time = time.Since(began)
	return nil
}

// startPool checks the server's sessions and connects the pool, unless another engine has done so.
// The check comes first, so that no setting leaks to other clients of a pgbouncer.
func (w *writer) startPool(ctx context.Context) error {
	if err := w.pool.starting.acquire(ctx); err != nil {
		return err
	}
	defer w.pool.starting.release()
	if w.pool.conns != nil {
		return nil
	}
	if err := w.shard.checkSession(ctx); err != nil {
		return err
	}
	return w.pool.connect(ctx, w.shard.config)
}

// openFollower checks the shard's tables on a temporary connection.
func (e *shardEngine) openFollower(ctx context.Context, w *writer) error {
	if err := w.within(ctx, 0, e.pool.probing.acquire); err != nil {
		return err
	}
	defer e.pool.probing.release()
	c, err := e.prepare(ctx, w, true)
	if err != nil {
		return err
	}
	closeConn(c)
	e.report.Clean = true
	e.report.ReadOnly = fmt.Errorf("%w: the shard was opened with Options.ReadOnly", engine.ErrReadOnly)
	return nil
}

// openWriter waits until the shard has no live owner, and only then connects and takes it. If
// another process is faster, it disconnects and waits again.
func (e *shardEngine) openWriter(ctx context.Context, w *writer, o *Options) error {
	until := time.Now().Add(o.Wait)
	try := func() error {
		if err := w.awaitVacancy(ctx, until); err != nil {
			return err
		}
		c, err := e.prepare(ctx, w, false)
		if err != nil {
			return err
		}
		w.tracking = e.shard.added[changedColumn].Load() && e.shard.added[trackedColumn].Load()
		return w.within(ctx, time.Until(until), func(ctx context.Context) (err error) {
			defer w.unblock(ctx)()
			e.report.Clean, err = w.open(ctx, c, o.Addr, until)
			return err
		})
	}
	pauses := pace.Backoff{First: firstWait, Max: maxWait}
	for {
		err := w.whileFull(ctx, try)
		if err == nil {
			e.writer, e.reader.writer = w, w
		}
		if !errors.Is(err, engine.ErrLocked) || time.Now().After(until) {
			return err
		}
		_ = pauses.Rest(ctx)
	}
}

// prepare returns a new connection, on which it has checked or created the shard's tables.
func (e *shardEngine) prepare(ctx context.Context, w *writer, readOnly bool) (c *pgx.Conn, err error) {
	err = w.within(ctx, 0, func(ctx context.Context) (err error) {
		c, err = w.dial(ctx, true)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = w.within(ctx, 0, func(ctx context.Context) (err error) {
		defer w.unblock(ctx)()
		if e.report.Created, err = e.shard.migrate(ctx, c, readOnly); err == nil {
			err = e.shard.findAdditions(ctx, c)
		}
		if err == nil && !readOnly {
			_ = e.shard.add(ctx, c, trimmedIdentity) // The first write may need it. shardEngine.upgrade retries.
		}
		return err
	})
	if err != nil {
		closeConn(c)
		return nil, err
	}
	return c, nil
}

// whileFull repeats try while the server has no free connection, because other processes close
// their additional ones within seconds. It gives up when its pauses add up to Options.Timeout. The
// time in try does not count, because try may wait for the shard's owner.
func (w *writer) whileFull(ctx context.Context, try func() error) error {
	pauses := pace.Backoff{First: firstWait, Max: maxWait}
	for left := w.timeout; ; {
		err := try()
		if !full(err) {
			return err
		}
		pause := min(pauses.Next(), left)
		left -= pause
		if pace.Rest(ctx, pause) != nil || left == 0 {
			return err
		}
	}
}

// within runs do, one stage of Open, with a timeout: the longer of Options.Timeout and the connect
// timeout, plus the duration more. The timeout is needed because a pgbouncer whose pool is
// exhausted accepts connections but never responds.
func (w *writer) within(ctx context.Context, more time.Duration, do func(context.Context) error) error {
	limit := max(w.timeout, w.shard.config.ConnConfig.ConnectTimeout) + max(0, more)
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := do(within)
	if err != nil && within.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: no response within %v: %s: %w", engine.ErrUnavailable, limit, w.shard.needs(), err)
	}
	return err
}

// open takes over the shard and starts a new era. It reports whether the previous owner closed the
// shard cleanly.
func (w *writer) open(ctx context.Context, c *pgx.Conn, addr string, until time.Time) (clean bool, err error) {
	if _, _, err = w.use(ctx, c, false); err == nil {
		if clean, err = w.take(ctx, addr, until); err == nil {
			err = w.beginEra(ctx)
		}
		if err != nil {
			w.leave()
		}
	}
	return clean, err
}

// beginEra starts a new era (see engine.Era) for the positions that are assigned from now on. With
// Options.Shared, it continues the current era instead if other engines are still writing, unless
// the shard has been copied or restored since that era began (see shard.place).
//
// beginEra also cleans up old rows, such as the rows of long-dead writers in the table nodes.
func (w *writer) beginEra(ctx context.Context) error {
	place, id := w.shard.place(ctx, w.conn), int64(rand.Uint64())
	var b pgx.Batch
	b.Queue(w.shard.sql("SELECT 1 FROM @.state FOR UPDATE"))
	b.Queue(w.shard.sql("DELETE FROM @.nodes WHERE seen < now() - interval '7 days'"))
	b.Queue(w.shard.sql("DELETE FROM @.counts WHERE machines = 0"))
	b.Queue(w.shard.sql(`INSERT INTO @.eras (id, after, place) SELECT $1::bigint, pos, $2::text FROM @.state WHERE owner IS NOT NULL
		OR NOT EXISTS (SELECT 1 FROM @.nodes WHERE node <> $3 AND seen > now() - $4::bigint * interval '1 microsecond')
		OR $2::text IS DISTINCT FROM (SELECT place FROM @.eras ORDER BY n DESC LIMIT 1)`), id, place, w.node, 3*seenEvery.Microseconds())
	b.Queue(w.shard.sql("DELETE FROM @.eras WHERE n <= (SELECT max(n) - 1000 FROM @.eras)"))
	w.announceEra(&b, id)
	if err := w.conn.SendBatch(ctx, &b).Close(); err != nil {
		return err
	}
	_, err := w.shard.checkTimeline(ctx, w.conn)
	return err
}

// inherit implements Inherit. It replaces all eras before the current one with the given
// eras, and makes the current era start at the shard's last position.
func (w *writer) inherit(ctx context.Context, eras []engine.Era) error {
	ids, after := make([]int64, len(eras)), make([]int64, len(eras))
	for i, era := range eras {
		ids[i], after[i] = int64(era.ID), int64(era.After)
	}
	_, err := w.transact(ctx, 0, func(ctx context.Context, c *pgx.Conn) (r receipt, err error) {
		var b pgx.Batch
		w.fence(&b, 0, 0, &r)
		b.Queue(w.shard.sql(`WITH old AS (DELETE FROM @.eras RETURNING n, id, place), own AS (SELECT id, place FROM old ORDER BY n DESC LIMIT 1)
			INSERT INTO @.eras (id, after, place) SELECT id, after, place FROM (
				SELECT t.n, t.id, t.after, own.place FROM unnest($1::bigint[], $2::bigint[]) WITH ORDINALITY AS t(id, after, n), own
				UNION ALL SELECT 1000000, own.id, s.pos, own.place FROM own, @.state s
			) AS x ORDER BY n`), ids, after)
		return r, c.SendBatch(ctx, &b).Close()
	})
	return err
}

// rewind implements Rewind.
func (w *writer) rewind(ctx context.Context) error {
	const inUse = "55006" // object_in_use
	_, err := w.transact(ctx, 0, func(ctx context.Context, c *pgx.Conn) (r receipt, err error) {
		var b pgx.Batch
		w.fence(&b, 0, 0, &r)
		b.Queue(w.shard.sql(`SELECT @.refuse($1, 'another process has the shard open') FROM @.nodes
			WHERE node <> $2 AND seen > now() - $3::bigint * interval '1 microsecond' LIMIT 1`), inUse, w.node, 3*seenEvery.Microseconds())
		b.Queue(w.shard.sql("SELECT @.refuse('55000', 'cannot rewind a shard that has machines') FROM @.machines LIMIT 1"))
		b.Queue(w.shard.sql("UPDATE @.state SET pos = 0"))
		b.Queue(w.shard.sql(`WITH old AS (DELETE FROM @.eras RETURNING n, place)
			INSERT INTO @.eras (id, after, place) SELECT $1::bigint, 0, place FROM old ORDER BY n DESC LIMIT 1`), int64(rand.Uint64()))
		return r, c.SendBatch(ctx, &b).Close()
	})
	if codeOf(err) == inUse {
		return fmt.Errorf("%w: another process has the shard open: stop it; if it was killed, try again in %v", engine.ErrLocked, 3*seenEvery)
	}
	return err
}
