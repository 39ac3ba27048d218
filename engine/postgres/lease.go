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
)

// A lease gives a node the exclusive right to write to the shard. The database itself rejects
// writes from other nodes, so writes are safe even if the lease is inaccurate. Reads depend on it:
// the in-memory state is current only as long as no other process writes.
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

// renew records that the database renewed the lease at some time after at.
func (l *lease) renew(at time.Time) {
	if l != nil {
		l.last.Store(int64(at.Sub(l.began)))
	}
}

// age returns how long ago the latest renewal was sent.
func (l *lease) age() time.Duration { return time.Since(l.began) - time.Duration(l.last.Load()) }

// end ends the lease permanently, and returns the reason given to its first call.
func (l *lease) end(why error) error {
	l.once.Do(func() {
		l.why = why
		close(l.lost)
	})
	return l.why
}

// held implements Held of engine.Owner.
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

// seenEvery is the heartbeat interval of a node that shares the shard.
const seenEvery = 20 * time.Second

// keep renews the lease while the writer is idle, until ctx is done or the lease is lost.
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
		}
		if w.lease != nil && w.lease.age() < every/2 {
			continue // A write has renewed it.
		}
		if err := w.renewOnce(ctx); errors.Is(err, engine.ErrLost) {
			return
		}
	}
}

// renewOnce renews the lease or, without one, sends a heartbeat. After an error, the next tick
// retries.
func (w *writer) renewOnce(ctx context.Context) error {
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	_, err := w.once(ctx, 0, new(bool), func(ctx context.Context, c *pgx.Conn) (r receipt, err error) {
		if w.lease == nil {
			_, err = c.Exec(ctx, w.shard.sql("UPDATE @.nodes SET seen = now() WHERE node = $1"), w.node)
			return r, err
		}
		tag, err := c.Exec(ctx, w.shard.sql("UPDATE @.state SET until = now() + $1::bigint * interval '1 microsecond', renewals = renewals + 1 WHERE owner = $2"), w.lease.microseconds(), w.node)
		if err == nil && tag.RowsAffected() == 0 {
			err = w.refused()
		}
		r.renewed = err == nil
		return r, err
	})
	return err
}

// holding describes a shard's owner, as recorded in the shard. It changes with every write and
// every renewal.
type holding struct {
	owner            *[16]byte
	addr             string
	lease, left      time.Duration // left is negative once the lease has expired by the database's clock
	writes, renewals int64
}

func (s *shard) holding(ctx context.Context, db RowQuerier) (h holding, err error) {
	var lease, left int64
	err = db.QueryRow(ctx, s.sql("SELECT owner, addr, lease, (extract(epoch FROM until - clock_timestamp()) * 1000000)::bigint, writes, renewals FROM @.state")).
		Scan(&h.owner, &h.addr, &lease, &left, &h.writes, &h.renewals)
	h.lease, h.left = time.Duration(lease)*time.Microsecond, time.Duration(left)*time.Microsecond
	return h, err
}

func (h holding) String() string {
	if h.owner == nil {
		return "other processes are writing to the shard"
	}
	return fmt.Sprintf("the shard is owned by process %x at %q, whose lease expires in %v", *h.owner, h.addr, max(h.left, 0).Round(time.Millisecond))
}

// take makes this node the owner of the shard or, in shared mode, lets all nodes write. It waits up
// to wait for another owner, and reports whether the previous owner closed the shard cleanly.
//
// A live owner writes or renews its lease several times per lease period. So an owner that has done
// neither for an entire period, by this process's clock, is dead. It is presumed dead earlier if
// its lease has expired by the database's clock. Even then a third of the period must pass, because
// that clock may have been changed.
func (w *writer) take(ctx context.Context, addr string, wait time.Duration) (clean bool, err error) {
	if err := w.acquire(ctx); err != nil {
		return false, err
	}
	defer w.release()
	began := time.Now()
	var seen holding
	var since time.Time
	for {
		h, err := w.shard.holding(ctx, w.conn)
		if err != nil {
			return false, err
		}
		if since.IsZero() || h.writes != seen.writes || h.renewals != seen.renewals {
			seen, since = h, time.Now()
		}
		still := time.Since(since)
		if h.owner == nil || still > h.lease || h.left < 0 && still > h.lease/3 {
			taken, err := w.takeFrom(ctx, &h, addr)
			if taken || err != nil {
				return h.owner == nil, err
			}
		}
		if time.Since(began) > wait {
			return false, fmt.Errorf("%w: %s", engine.ErrLocked, h)
		}
		sleep(ctx, 20*time.Millisecond)
	}
}

// takeFrom replaces the owner, unless the owner has written or renewed its lease since h was read.
// It records how much the previous owner has written in that owner's row of the table nodes.
func (w *writer) takeFrom(ctx context.Context, h *holding, addr string) (taken bool, err error) {
	began := time.Now()
	var b pgx.Batch
	b.Queue("SELECT set_config('lock_timeout', '500', true)")
	var epoch, writes int64
	b.Queue(w.shard.sql(`WITH s AS (
			UPDATE @.state SET owner = $1::uuid, addr = $2, lease = $3::bigint, until = now() + $3::bigint * interval '1 microsecond', renewals = renewals + 1, epoch = epoch + 1
			WHERE owner IS NOT DISTINCT FROM $4::uuid AND ($4::uuid IS NULL OR writes = $5 AND renewals = $6) RETURNING epoch, writes, pos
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
