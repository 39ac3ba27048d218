package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// A lease gives one engine the exclusive right to write to the shard. The database itself rejects
// writes from other engines, so writes are safe even if this process misjudges when its lease
// expires. Reads do depend on the lease. They are served from memory, which is current only as long
// as no other process writes.
//
// The methods microseconds and renew accept a nil lease.
type lease struct {
	length time.Duration
	began  time.Time
	last   atomic.Int64 // when the latest renewal was sent, in nanoseconds after began
	lost   chan struct{}
	once   sync.Once
	why    error // why the lease was lost
}

func (l *lease) microseconds() int64 {
	if l == nil {
		return 0
	}
	return l.length.Microseconds()
}

// renew records that the database has renewed the lease, in response to a request that was sent at
// the given time.
func (l *lease) renew(at time.Time) {
	if l != nil {
		l.last.Store(int64(at.Sub(l.began)))
	}
}

// age returns how long ago the latest renewal was sent.
func (l *lease) age() time.Duration { return time.Since(l.began) - time.Duration(l.last.Load()) }

// end marks the lease as permanently lost, for the reason why. It returns the reason that was
// passed to the first call.
func (l *lease) end(why error) error {
	l.once.Do(func() {
		l.why = why
		close(l.lost)
	})
	return l.why
}

// held implements the Held method of engine.Owner. It returns an error if the lease is lost, or has
// not been renewed for three quarters of its duration.
func (l *lease) held() error {
	select {
	case <-l.lost:
		return l.why
	default:
	}
	if age := l.age(); age > l.length*3/4 {
		return fmt.Errorf("%w: the database has not renewed the lease for %v", engine.ErrUnavailable, age.Round(time.Millisecond))
	}
	return nil
}

// seenEvery is how often a writer with Options.Shared, which has no lease, records in the table
// nodes that it is still alive.
const seenEvery = 20 * time.Second

// keep periodically renews the lease, unless a recent write has renewed it. A writer without a
// lease sends heartbeats instead. keep runs until ctx is done or the lease is lost.
func (w *writer) keep(ctx context.Context) {
	every := seenEvery
	if w.lease != nil {
		every = w.lease.length / 10
	}
	for tick := time.NewTicker(every); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-w.redial:
		}
		if w.lease != nil && w.lease.age() < every/2 {
			continue // A write has renewed it.
		}
		if err := w.renewOnce(ctx); errors.Is(err, engine.ErrLost) {
			return
		}
	}
}

// renewOnce makes one attempt to renew the lease. A writer without a lease sends a heartbeat
// instead, by updating its row in the table nodes. If the attempt fails, keep tries again at its
// next tick.
func (w *writer) renewOnce(ctx context.Context) error {
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	_, err := w.once(ctx, 0, new(bool), func(ctx context.Context, c *pgx.Conn) (r receipt, err error) {
		ctx, cancel := w.untilSilent(ctx, patience(w.timeout))
		defer cancel()
		if w.lease == nil {
			_, err = c.Exec(ctx, w.shard.sql("UPDATE @.nodes SET seen = now() WHERE node = $1"), w.node)
			return r, err
		}
		renew := updateState("s", "until = now() + $1::bigint * interval '1 microsecond', renewals = renewals + 1", "owner = $2")
		tag, err := c.Exec(ctx, w.shard.sql(renew+" SELECT 1 FROM s"), w.lease.microseconds(), w.node)
		if err == nil && tag.RowsAffected() == 0 {
			err = w.refused()
		}
		r.renewed = err == nil
		return r, err
	})
	return err
}

// holding is a reading of the columns of the table state that describe the shard's owner and its
// lease. If writes or renewals differs between two readings, the owner was active in between.
type holding struct {
	owner            *[16]byte
	addr             string
	lease, left      time.Duration // left is negative once the lease has expired by the database's clock
	writes, renewals int64
	format           int
}

func (s *shard) holding(ctx context.Context, db RowQuerier) (h holding, err error) {
	var lease, left int64
	err = db.QueryRow(ctx, s.sql("SELECT owner, addr, lease, (extract(epoch FROM until - clock_timestamp()) * 1000000)::bigint, writes, renewals, format FROM @.state")).
		Scan(&h.owner, &h.addr, &lease, &left, &h.writes, &h.renewals, &h.format)
	h.lease, h.left = time.Duration(lease)*time.Microsecond, time.Duration(left)*time.Microsecond
	return h, err
}

func (h holding) String() string {
	if h.owner == nil {
		return "other processes are writing to the shard with Options.Shared: set it in this process too, or stop them"
	}
	return fmt.Sprintf("the shard is owned by process %x at %q, whose lease expires in %v", *h.owner, h.addr, max(h.left, 0).Round(time.Millisecond))
}

// leasePoll is the pause between two readings of a lease that Open waits for.
const leasePoll = 20 * time.Millisecond

// awaitVacancy waits until the shard has no live owner, and returns ErrLocked if it still has one
// at the time until. It uses the pool, so that waiting for many shards takes one connection. If it
// cannot read the lease it returns nil, and the writer's own connection finds out why.
func (w *writer) awaitVacancy(ctx context.Context, until time.Time) error {
	for {
		h, gone, err := w.lookFromPool(ctx)
		if err != nil || gone || h.format != len(migrations) {
			return ctx.Err()
		}
		if time.Now().After(until) {
			return fmt.Errorf("%w: %s", engine.ErrLocked, h)
		}
		_ = pace.Rest(ctx, leasePoll)
	}
}

// lookFromPool calls look with a connection for reads.
func (w *writer) lookFromPool(ctx context.Context) (h holding, gone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.shard.config.ConnConfig.ConnectTimeout)
	defer cancel()
	if err := w.pool.watching.acquire(ctx); err != nil {
		return h, false, err
	}
	defer w.pool.watching.release()
	c, err := w.pool.acquire(ctx)
	if err != nil {
		return h, false, err
	}
	defer w.pool.release(c)
	return w.look(ctx, c.Conn())
}

// look reads the lease, and reports whether the shard has no live owner. It ends the session of an
// owner that is presumed dead, because one that hangs would keep its connection forever. That only
// makes room, and may fail for lack of a privilege: takeFrom is what stops the owner's writes. A
// session that waits for the server or its standby is spared, because its process may be well.
//
// The column state cannot tell them apart: it is NULL for another role's session without
// pg_read_all_stats, and "disabled" without track_activities. Any role can read pg_locks, in which
// a session has a virtualxid for as long as it runs a statement or a transaction.
func (w *writer) look(ctx context.Context, c *pgx.Conn) (h holding, gone bool, err error) {
	if h, err = w.shard.holding(ctx, c); err != nil || !w.rival.gone(h) {
		return h, false, err
	}
	if h.owner != nil { // The counters are compared again, in case this process was the one that paused.
		_, _ = c.Exec(ctx, w.shard.sql(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity a
			WHERE application_name = $1 AND datname = current_database() AND (SELECT writes = $2 AND renewals = $3 FROM @.state)
			AND (wait_event_type = 'Client' OR NOT EXISTS (SELECT 1 FROM pg_locks l WHERE l.pid = a.pid AND locktype = 'virtualxid'))`),
			application(*h.owner), h.writes, h.renewals)
	}
	return h, true, nil
}

// take makes this engine the owner of the shard or, with Options.Shared, clears the owner so that
// all engines may write. It returns ErrLocked if the shard has a live owner, or if other writers
// are still in the way at the time until. It reports whether the previous owner closed the shard
// cleanly.
func (w *writer) take(ctx context.Context, addr string, until time.Time) (clean bool, err error) {
	if err := w.acquire(ctx); err != nil {
		return false, err
	}
	defer w.release()
	for {
		h, free, err := w.look(ctx, w.conn)
		if err != nil {
			return false, err
		}
		if h.owner == nil && w.lease != nil {
			if free, err = w.alone(ctx); err != nil {
				return false, err
			}
		}
		if free {
			taken, err := w.takeFrom(ctx, &h, addr)
			if taken || err != nil {
				return h.owner == nil, err
			}
		}
		if (h.owner != nil && !free) || time.Now().After(until) {
			return false, fmt.Errorf("%w: %s", engine.ErrLocked, h)
		}
		_ = pace.Rest(ctx, leasePoll)
	}
}

// A sighting is the latest activity that this process has seen from the shard's owner.
type sighting struct {
	seen  holding
	since time.Time
}

// gone records a new reading, and reports whether the shard has no live owner.
//
// A live owner writes or renews its lease several times per lease period. So gone presumes that the
// owner is dead once it has seen no such activity for an entire period, by this process's clock. If
// the lease has expired by the database's clock, a third of a period without activity is enough.
// The expiry alone is not enough, because the database's clock may have been changed.
func (s *sighting) gone(h holding) bool {
	if s.since.IsZero() || h.writes != s.seen.writes || h.renewals != s.seen.renewals {
		s.seen, s.since = h, time.Now()
	}
	still := time.Since(s.since)
	return h.owner == nil || still > h.lease || (h.left < 0 && still > h.lease/3)
}

// alone reports whether no process with Options.Shared is using a shard that has no owner. Such a
// process has a recent heartbeat, and a session unless the server has restarted or recovered since.
// If an owner was the last to open the shard (lease > 0), only heartbeats after its Close count,
// because earlier ones may come from former owners.
func (w *writer) alone(ctx context.Context) (alone bool, err error) {
	recovered, err := w.shard.recovered(ctx, w.conn)
	if err != nil {
		return false, err
	}
	err = w.conn.QueryRow(ctx, w.shard.sql(`SELECT NOT EXISTS (SELECT 1 FROM @.nodes n, @.state s
		WHERE n.seen > now() - $1::bigint * interval '1 microsecond' AND (s.lease = 0 OR n.seen >= s.until)
		AND (n.seen < greatest(pg_postmaster_start_time(), $2) OR 'savepoint ' || replace(n.node::text, '-', '') IN (SELECT application_name FROM pg_stat_activity)))`),
		3*seenEvery.Microseconds(), recovered).Scan(&alone)
	return alone, err
}

// reclaim is for a writer with Options.Shared that finds the shard owned by a process that opened
// it while this one was disconnected. It removes the owner if that is dead, and reports whether the
// write is worth retrying. The caller has locked the connection.
func (w *writer) reclaim(ctx context.Context) (retry bool) {
	h, err := w.shard.holding(ctx, w.conn)
	if err != nil {
		return false
	}
	if !w.rival.gone(h) {
		return h.left < 0
	}
	_, err = w.takeFrom(ctx, &h, "")
	return err == nil
}

// takeFrom replaces the shard's owner, unless that owner has written or renewed its lease since h
// was read. It saves the previous owner's count of writes in the table nodes, so that the previous
// owner can still find out whether its last transaction committed.
func (w *writer) takeFrom(ctx context.Context, h *holding, addr string) (taken bool, err error) {
	began := time.Now()
	var b pgx.Batch
	b.Queue("SELECT set_config('lock_timeout', '500', true)")
	var epoch, writes int64
	b.Queue(w.shard.sql(`WITH s AS (
			UPDATE @.state SET owner = $1::uuid, addr = $2, lease = $3::bigint, until = now() + $3::bigint * interval '1 microsecond', renewals = renewals + 1, epoch = epoch + 1
			WHERE owner IS NOT DISTINCT FROM $4::uuid AND ($4::uuid IS NULL AND $1::uuid IS NULL OR writes = $5 AND renewals = $6) RETURNING epoch, writes, pos
		), before AS (
			INSERT INTO @.nodes (node, epoch, writes, last_pos) SELECT $4::uuid, epoch, writes, pos FROM s WHERE $4::uuid IS NOT NULL
			ON CONFLICT (node) DO UPDATE SET epoch = EXCLUDED.epoch, writes = EXCLUDED.writes, last_pos = EXCLUDED.last_pos, seen = now()
		)
		SELECT epoch, writes FROM s`),
		w.owner, addr, w.lease.microseconds(), h.owner, h.writes, h.renewals).Query(func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, []any{&epoch, &writes}, func() error {
			taken = true
			return nil
		})
		return err
	})
	err = w.conn.SendBatch(ctx, &b).Close()
	if codeOf(err) == codeNoLock && h.owner != nil { // The owner is stuck in the middle of a write.
		return false, endSessions(ctx, w.conn, *h.owner)
	}
	if temporary(err) {
		return false, nil
	}
	if taken && w.lease != nil {
		w.epoch, w.writes = epoch, writes
		w.lease.renew(began)
	}
	return taken, err
}
