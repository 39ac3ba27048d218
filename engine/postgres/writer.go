package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/storage/witness"
)

// A writer runs all transactions that change the shard, one at a time, on a dedicated connection.
// Each writer has a random ID, and is called a node in the tables.
//
// If the connection is lost, the writer must find out whether its last transaction committed. Two
// counters in one row serve that purpose: a count of write transactions, and an epoch that numbers
// the writer's connections. The database rejects transactions with an old epoch. A new connection
// first increments the epoch. That update waits for any transaction that the old connection has
// started, and makes the database reject any that arrives later. The count then shows whether the
// transaction committed.
//
// The counters are in the table state if the writer owns the shard, and otherwise in its row of the
// table nodes.
type writer struct {
	shard   *shard
	node    [16]byte
	owner   any // the node if it owns the shard; nil if all nodes may write
	lease   *lease
	timeout time.Duration
	durable bool // acknowledged writes must be on the server's disk
	closing chan struct{}
	redial  chan struct{} // asks keep to reconnect, which may take longer than a call can wait
	pool    *pool
	warning atomic.Pointer[string]    // the server's warning about the last transaction
	working atomic.Pointer[time.Time] // when the server was last seen working on a slow transaction

	// inDoubt is set while a transaction whose callers received ErrInDoubt may still commit.
	inDoubt atomic.Bool

	lock   semaphore // guards the fields below
	conn   *pgx.Conn
	append *pgconn.StatementDescription // sendSingle's statement, prepared on conn
	epoch  int64                        // conn's epoch
	writes int64                        // the number of write transactions
	rival  sighting                     // another process that owns the shard

	tracking    bool          // the shard has the columns described in changes.go
	frozenAfter time.Duration // see frozen.go
	txTimeout   time.Duration // the constant, except in tests
}

// receipt is the server's response to a transaction.
type receipt struct {
	pos     uint64 // the last position assigned, after the transaction
	heard   bool   // a listener wants to be notified
	wrote   bool   // the transaction passed the fence
	renewed bool   // the lease was renewed
}

const (
	firstWait = 5 * time.Millisecond // between attempts; doubles each time
	maxWait   = time.Second
	txTimeout = 20 * time.Second // an attempt ends after this much silence, plus one second per MiB
)

func newWriter(s *shard, o *Options) *writer {
	w := &writer{shard: s, timeout: o.Timeout, frozenAfter: frozenAfter, txTimeout: txTimeout, durable: !o.AcceptLoss && !o.ReadOnly, closing: make(chan struct{}), redial: make(chan struct{}, 1), lock: make(semaphore, 1)}
	_, _ = rand.Read(w.node[:])
	// A random UUID of version 8. The previous release begins no era after a restart while the
	// table nodes lists another version.
	w.node[6], w.node[8] = w.node[6]&0x0f|0x80, w.node[8]&0x3f|0x80
	if !o.Shared {
		w.owner = w.node
		w.lease = &lease{length: o.Lease, began: time.Now(), lost: make(chan struct{})}
		s.witness.AfterStop(func() { _ = w.lease.end(witness.ErrDiverged) })
	}
	return w
}

// acquire locks the connection, unless ctx is done first.
func (w *writer) acquire(ctx context.Context) error { return w.lock.acquire(ctx) }

func (w *writer) release() { w.lock.release() }

// An attempt runs one transaction on the connection. If it fails, either the server returned an
// error and nothing was stored, or the connection was lost.
type attempt func(ctx context.Context, c *pgx.Conn) (receipt, error)

// transact retries a transaction until it is committed or rejected. size is the approximate number
// of bytes that it sends.
//
// If the outcome is unknown, the error matches engine.ErrInDoubt. After any other error, the
// transaction is not committed and never will be.
func (w *writer) transact(ctx context.Context, size int, try attempt) (receipt, error) {
	within, cancel := w.untilSilent(ctx, patience(w.timeout)+time.Duration(size>>20)*time.Second)
	defer cancel()
	failure := errSilent // why the latest attempt failed
	if w.acquire(within) != nil {
		return receipt{}, cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", engine.ErrUnavailable, failure))
	}
	defer w.release()
	if w.lease != nil && errors.Is(w.lease.held(), engine.ErrLost) { // There may be no room to reconnect.
		return receipt{}, w.lease.why
	}
	until := time.Now().Add(w.timeout)
	sent := false // the transaction was sent, but no response arrived
	// Each pause is shortened by firstWait, so that the first retry is immediate.
	pauses := pace.Backoff{First: firstWait, Max: maxWait + firstWait}
	for {
		r, err := w.once(within, size, &sent, try)
		if err == nil {
			return r, nil
		}
		if errors.Is(err, engine.ErrLost) {
			return receipt{}, err
		}
		if errors.Is(err, context.Canceled) && within.Err() == nil {
			err = errSilent // Only this attempt was canceled, and not by the caller.
		}
		retry := temporary(err) || (codeOf(err) == codeOwner && w.lease == nil && w.reclaim(within))
		if within.Err() != nil && ctx.Err() == nil && codeOf(err) == "" {
			err = failure // The caller's context has not expired, so the error must not say so.
			select {
			case w.redial <- struct{}{}:
			default:
			}
		} else if code := codeOf(err); w.connected() && !retry {
			if code == codeOwner {
				err = w.refused()
			}
			return receipt{}, err
		}
		if within.Err() != nil {
			until = time.Time{}
		}
		if why := w.over(ctx, until); why != nil {
			if sent {
				w.inDoubt.Store(true)
				why = fmt.Errorf("%w: %w", engine.ErrInDoubt, why)
			}
			return receipt{}, fmt.Errorf("%w: %w", why, err)
		}
		failure = err
		_ = pace.Rest(within, pauses.Next()-firstWait)
	}
}

// over returns the reason to stop retrying, or nil if there is none.
func (w *writer) over(ctx context.Context, until time.Time) error {
	select {
	case <-w.closing:
		return engine.ErrClosed
	default:
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if time.Now().After(until) {
		return engine.ErrUnavailable
	}
	return nil
}

// refused returns the error to report when the database rejects a write because another process
// owns the shard. If the writer had a lease, refused also marks it as lost, and closes the
// connection, because the server may need the room for the new owner.
func (w *writer) refused() error {
	if w.lease == nil {
		return fmt.Errorf("%w: the shard is owned by another process, and only its owner may write", engine.ErrLocked)
	}
	closeConn(w.conn)
	return w.lease.end(engine.ErrLost)
}

func (w *writer) connected() bool { return w.conn != nil && !w.conn.IsClosed() }

// once makes one attempt to run the transaction, and reconnects first if necessary. It sets *sent
// if the connection is lost before the response arrives. If *sent is already set, once first
// determines whether the earlier attempt committed, and runs the transaction only if it did not.
func (w *writer) once(ctx context.Context, size int, sent *bool, try attempt) (receipt, error) {
	if !w.connected() {
		stored, r, err := w.connect(ctx, *sent)
		if err != nil || stored {
			return r, err
		}
		*sent = false
	}
	if err := w.shard.witness.Err(); err != nil {
		return receipt{}, err
	}
	before := w.shard.witness.Point()
	within, cancel := w.untilSilent(ctx, w.txTimeout+time.Duration(size>>20)*time.Second)
	defer cancel()
	defer w.unblock(within)()
	began := time.Now()
	r, err := try(within, w.conn)
	// The transaction may be committed on the primary but not on the standby. The next connection
	// waits for the standby.
	if warning := w.warned(); warning != nil || codeOf(err) == codeCanceled {
		err = errors.Join(err, warning)
		closeConn(w.conn)
	}
	switch {
	case err == nil:
		if r.wrote {
			w.writes++
			w.shard.witness.Wrote(before, r.pos)
		}
		if r.renewed {
			w.lease.renew(began)
		}
	case w.conn.IsClosed():
		*sent = true
	case w.conn.PgConn().TxStatus() != 'I':
		if _, undo := w.conn.Exec(within, "ROLLBACK"); undo != nil {
			closeConn(w.conn)
		}
	}
	if code := codeOf(err); code == codeFenced || code == codeReadOnly { // The connection is stale, or reaches a standby.
		closeConn(w.conn)
	}
	return r, err
}

// application returns the application_name for the connections of the writer with the given ID.
// endSessions finds them by that name.
func application(node [16]byte) string { return fmt.Sprintf("savepoint %x", node) }

// connect replaces the writer's connection with a new one. sent means that a transaction on the old
// connection got no response. In that case, stored reports whether the transaction committed.
func (w *writer) connect(ctx context.Context, sent bool) (stored bool, r receipt, err error) {
	ctx, cancel := w.untilSilent(ctx, w.txTimeout)
	defer cancel()
	c, err := w.dial(ctx, false)
	if err != nil {
		return false, r, err
	}
	defer w.unblock(ctx)()
	return w.use(ctx, c, sent)
}

// use makes c the writer's connection, and makes the database reject transactions from its earlier
// connections. sent and stored have the same meaning as for connect. use closes c on failure.
func (w *writer) use(ctx context.Context, c *pgx.Conn, sent bool) (stored bool, r receipt, err error) {
	defer func() {
		if err != nil {
			closeConn(c)
		}
	}()
	_ = w.warned()   // Discard warnings from the session's startup.
	if w.epoch > 0 { // An old connection may be waiting for the rest of a statement.
		if err := endSessions(ctx, c, w.node); err != nil {
			return false, r, err
		}
	}
	if err := w.beginEraAfterFailover(ctx, c); err != nil {
		return false, r, err
	}
	epoch, writes, pos, err := w.nextEpoch(ctx, c)
	if err == nil {
		err = w.warned()
	}
	if err != nil {
		return false, r, err
	}
	if epoch <= w.epoch && sent {
		return false, r, errors.New("cannot tell whether the last write was stored before the connection was lost: the row that counts this process's writes is missing from the shard's nodes table")
	}
	if w.lease == nil && epoch > 1 && writes < w.writes { // A purge or a note takes no position.
		w.shard.witness.Stop()
	}
	// Even if writes were lost, the caller needs the outcome of the one that it has sent.
	if _, err := w.shard.checkTimeline(ctx, c); err != nil && !errors.Is(err, witness.ErrDiverged) {
		return false, r, err
	}
	if w.append, err = w.prepareAppend(ctx, c); err != nil {
		return false, r, err
	}
	stored = sent && writes > w.writes
	w.conn = c
	w.epoch = epoch
	w.writes = writes
	w.inDoubt.Store(false)
	return stored, receipt{pos: uint64(pos), heard: true}, nil
}

// nextEpoch increments the writer's epoch, so that the database rejects transactions from its older
// connections. It returns the new epoch, the writer's count of committed write transactions, and
// the shard's last position after the latest of those transactions.
func (w *writer) nextEpoch(ctx context.Context, c *pgx.Conn) (epoch, writes, pos int64, err error) {
	if w.lease != nil {
		err = c.QueryRow(ctx, w.shard.sql("UPDATE @.state SET epoch = epoch + 1 WHERE owner = $1 RETURNING epoch, writes, pos"), w.node).Scan(&epoch, &writes, &pos)
		if err == nil && writes < w.writes {
			w.shard.witness.Stop()
			err = w.lease.end(witness.ErrDiverged)
		}
		if !errors.Is(err, pgx.ErrNoRows) {
			return epoch, writes, pos, err
		}
	}
	// A future or former owner must not look like a live writer with Options.Shared; see alone.
	err = c.QueryRow(ctx, w.shard.sql(`INSERT INTO @.nodes AS n (node, seen) VALUES ($1, CASE WHEN $2 THEN now() ELSE now() - interval '1 day' END)
		ON CONFLICT (node) DO UPDATE SET epoch = n.epoch + 1, seen = EXCLUDED.seen RETURNING epoch, writes, last_pos`), w.node, w.lease == nil).Scan(&epoch, &writes, &pos)
	return epoch, writes, pos, err
}

// endSessions terminates the server sessions of the writer with the ID node, except for the session
// of c.
func endSessions(ctx context.Context, c *pgx.Conn, node [16]byte) error {
	_, err := c.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1 AND pid <> pg_backend_pid()", application(node))
	return err
}

// resolveDoubt makes sure that a transaction that was reported as in doubt can no longer commit, so
// that later reads show its final outcome. If there is such a transaction, resolveDoubt replaces
// the connection.
func (w *writer) resolveDoubt(ctx context.Context) error {
	if !w.inDoubt.Load() {
		return nil
	}
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	if !w.inDoubt.Load() {
		return nil
	}
	_, _, err := w.connect(ctx, false)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return errSilent
	}
	return err
}

// fenceText returns the WITH clause that starts the first statement of each write transaction. The
// clause allocates positions ($1) and machine numbers ($2), renews the lease ($3), and increments
// the count of writes. It defines a table s, which has one row if the writer with the ID $4 and the
// epoch $5 may write, and is empty otherwise.
func (w *writer) fenceText() string {
	update := "pos = pos + $1, number = number + $2, writes = writes + 1, until = now() + $3::bigint * interval '1 microsecond'"
	if w.tracking {
		update += ", tracked = tracked + 1"
	}
	if w.lease != nil {
		return updateState("s", update, "owner = $4 AND epoch = $5")
	}
	return updateState("f", update, "owner IS NULL") + `, s AS (
			UPDATE @.nodes SET writes = writes + 1, last_pos = f.pos, seen = now() FROM f WHERE node = $4 AND epoch = $5 RETURNING f.pos, f.heard
		)`
}

// fence adds the first statement of a write transaction to b. The statement allocates the given
// numbers of positions and machine numbers, and its result is stored in r. It aborts the
// transaction if another process owns the shard, or if a newer connection has replaced this one.
func (w *writer) fence(b *pgx.Batch, positions, numbers uint64, r *receipt) {
	b.Queue(w.shard.sql(w.fenceText()+`
		SELECT pos, heard FROM s UNION ALL
		SELECT CASE WHEN owner IS NOT DISTINCT FROM $6::uuid THEN @.refuse('SV003', 'a newer connection has replaced this one')
			ELSE @.refuse('SV002', 'another process owns the shard') END, false FROM @.state WHERE NOT EXISTS (SELECT 1 FROM s)`),
		int64(positions), int64(numbers), w.lease.microseconds(), w.node, w.epoch, w.owner).QueryRow(func(row pgx.Row) error {
		var pos int64
		err := row.Scan(&pos, &r.heard)
		r.pos = uint64(pos)
		r.wrote = err == nil
		r.renewed = err == nil
		return err
	})
}

// close stops further retries, and leaves the shard.
func (w *writer) close() {
	close(w.closing)
	w.leave()
}

// leave releases the shard if the writer owns it, deletes the writer's row in the table nodes, and
// closes the connection.
func (w *writer) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	if w.acquire(ctx) != nil {
		return // A statement is in flight. It finishes, or the server aborts it when the process exits.
	}
	defer w.release()
	if !w.connected() {
		if _, _, err := w.connect(ctx, false); err != nil {
			return // The lease will expire.
		}
	}
	if w.lease != nil {
		_, _ = w.conn.Exec(ctx, w.shard.sql("UPDATE @.state SET owner = NULL, addr = '', until = now() WHERE owner = $1"), w.node)
	}
	_, _ = w.conn.Exec(ctx, w.shard.sql("DELETE FROM @.nodes WHERE node = $1"), w.node)
	closeConn(w.conn)
}
