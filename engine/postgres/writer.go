package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/liap-tui/savepoint/engine"
)

// writer runs all transactions that change the shard, one after the other, on a connection of its own.
//
// Each transaction counts itself, and the database refuses those of older connections. When a connection is lost, the next one first increases
// the epoch beside that count: this waits for a transaction that the old connection has started, and whatever the server still finds of the
// old connection is refused. Then the count shows whether the transaction is stored. Epoch and count are those of the table state if the node owns the shard, and
// otherwise those of its row in the table nodes.
type writer struct {
	shard   *shard
	node    [16]byte
	owner   any // the node if it owns the shard, nil if all nodes may write
	lease   *lease
	timeout time.Duration
	durable bool // what the server acknowledges has to be on its disk
	closing chan struct{}
	warning atomic.Pointer[string] // of the server, about the last transaction

	// unsettled is set while a transaction may still be stored whose callers have got ErrInDoubt.
	unsettled atomic.Bool

	lock   semaphore // holds one value while the fields below are in use
	conn   *pgx.Conn
	append *pgconn.StatementDescription // of sendSingle, on conn
	epoch  int64                        // of conn
	writes int64                        // transactions that have written

	tracking bool // the shard has the columns described in changes.go
}

// receipt is the server's response to a transaction.
type receipt struct {
	pos     uint64 // the last position assigned, after the transaction
	heard   bool   // somebody wants to be notified
	wrote   bool   // it has passed the fence
	renewed bool   // the lease is renewed
}

const (
	firstWait = 5 * time.Millisecond // between two attempts; then it doubles
	maxWait   = time.Second
	patience  = 20 * time.Second // for the response to a transaction, and another second for each MiB
)

func newWriter(s *shard, o *Options) *writer {
	w := &writer{shard: s, timeout: o.Timeout, durable: !o.AcceptLoss && !o.ReadOnly, closing: make(chan struct{}), lock: make(semaphore, 1)}
	_, _ = rand.Read(w.node[:])
	w.node[6], w.node[8] = w.node[6]&0x0f|0x40, w.node[8]&0x3f|0x80 // a random UUID
	if !o.Shared {
		w.owner = w.node
		w.lease = &lease{length: o.Lease, began: time.Now(), lost: make(chan struct{})}
	}
	return w
}

// acquire locks the connection, unless ctx ends first.
func (w *writer) acquire(ctx context.Context) error { return w.lock.acquire(ctx) }

func (w *writer) release() { w.lock.release() }

// attempt runs one transaction on the connection. It returns an error of the server, after which nothing is stored, or loses
// the connection.
type attempt func(ctx context.Context, c *pgx.Conn) (receipt, error)

// transact runs a transaction until it is stored or refused. size is about how many bytes it sends.
//
// An error matches engine.ErrInDoubt where it is not known whether the transaction is stored. After any other one it is
// not, and never will be.
func (w *writer) transact(ctx context.Context, size int, try attempt) (receipt, error) {
	if err := w.acquire(ctx); err != nil {
		return receipt{}, err
	}
	defer w.release()
	sent := false // and there was no response
	until := time.Now().Add(w.timeout)
	for wait := time.Duration(0); ; wait = min(2*wait+firstWait, maxWait) {
		r, err := w.once(ctx, size, &sent, try)
		if err == nil {
			return r, nil
		}
		if errors.Is(err, engine.ErrLost) {
			return receipt{}, err
		}
		if code := codeOf(err); w.connected() && !temporary(err) {
			if code == codeOwner {
				err = w.refused()
			}
			return receipt{}, err
		}
		if why := w.over(ctx, until); why != nil {
			if sent {
				w.unsettled.Store(true)
				why = fmt.Errorf("%w: %w", engine.ErrInDoubt, why)
			}
			return receipt{}, fmt.Errorf("%w: %w", why, err)
		}
		sleep(ctx, wait)
	}
}

// over returns why nothing is tried any more, or nil.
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

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// refused returns the error of a writer that may not write.
func (w *writer) refused() error {
	if w.lease == nil {
		return fmt.Errorf("%w: a process owns the shard, and no other one may write", engine.ErrLocked)
	}
	return w.lease.end(engine.ErrLost)
}

func (w *writer) connected() bool { return w.conn != nil && !w.conn.IsClosed() }

// once runs the transaction once. If the response gets lost, sent is set until the next connection knows more.
func (w *writer) once(ctx context.Context, size int, sent *bool, try attempt) (receipt, error) {
	if !w.connected() {
		stored, r, err := w.connect(ctx, *sent)
		if err != nil || stored {
			return r, err
		}
		*sent = false
	}
	within, cancel := context.WithTimeout(ctx, patience+time.Duration(size>>20)*time.Second)
	defer cancel()
	began := time.Now()
	r, err := try(within, w.conn)
	if warning := w.warned(); warning != nil || codeOf(err) == codeCanceled { // it may be stored here, and not by the standby: the next connection waits for that
		err = errors.Join(err, warning)
		closeConn(w.conn)
	}
	switch {
	case err == nil:
		if r.wrote {
			w.writes++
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
	if code := codeOf(err); code == codeFenced || code == codeReadOnly { // the connection is an old one, or leads to a standby
		closeConn(w.conn)
	}
	return r, err
}

// application returns the name under which the server lists the connections of a node.
func application(node [16]byte) string { return fmt.Sprintf("savepoint %x", node) }

// connect replaces the connection. If a transaction was sent without a response, it reports whether that is stored.
func (w *writer) connect(ctx context.Context, sent bool) (stored bool, r receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := w.dial(ctx, false)
	if err != nil {
		return false, r, err
	}
	return w.use(ctx, c, sent)
}

// use replaces the connection by c, or closes c.
func (w *writer) use(ctx context.Context, c *pgx.Conn, sent bool) (stored bool, r receipt, err error) {
	defer func() {
		if err != nil {
			closeConn(c)
		}
	}()
	_ = w.warned()   // about the beginning of the session
	if w.epoch > 0 { // an old connection may wait for the rest of a statement
		if err := endSessions(ctx, c, w.node); err != nil {
			return false, r, err
		}
	}
	epoch, writes, pos, err := w.nextEpoch(ctx, c)
	if err == nil {
		err = w.warned()
	}
	if err != nil {
		return false, r, err
	}
	if epoch <= w.epoch && sent {
		return false, r, errors.New("the row of this process in the table nodes is gone")
	}
	if w.append, err = w.prepareAppend(ctx, c); err != nil {
		return false, r, err
	}
	stored = sent && writes > w.writes
	w.conn, w.epoch, w.writes = c, epoch, writes
	w.unsettled.Store(false)
	return stored, receipt{pos: uint64(pos), heard: true}, nil
}

// nextEpoch makes the database refuse the transactions of older connections. It returns how many transactions have written, and the last
// position after them.
func (w *writer) nextEpoch(ctx context.Context, c *pgx.Conn) (epoch, writes, pos int64, err error) {
	if w.lease != nil {
		err = c.QueryRow(ctx, w.shard.sql("UPDATE @.state SET epoch = epoch + 1 WHERE owner = $1 RETURNING epoch, writes, pos"), w.node).Scan(&epoch, &writes, &pos)
		if err == nil && writes < w.writes {
			err = w.lease.end(behind{})
		}
		if !errors.Is(err, pgx.ErrNoRows) {
			return epoch, writes, pos, err
		}
	}
	err = c.QueryRow(ctx, w.shard.sql(`INSERT INTO @.nodes AS n (node) VALUES ($1)
		ON CONFLICT (node) DO UPDATE SET epoch = n.epoch + 1, seen = now() RETURNING epoch, writes, last_pos`), w.node).Scan(&epoch, &writes, &pos)
	return epoch, writes, pos, err
}

// endSessions ends the other connections with which the node writes.
func endSessions(ctx context.Context, c *pgx.Conn, node [16]byte) error {
	_, err := c.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1 AND pid <> pg_backend_pid()", application(node))
	return err
}

// settle waits until no transaction that is in doubt can be stored any more.
func (w *writer) settle(ctx context.Context) error {
	if !w.unsettled.Load() {
		return nil
	}
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	if !w.unsettled.Load() {
		return nil
	}
	_, _, err := w.connect(ctx, false)
	return err
}

// fenceText returns the start of the first statement of each write transaction. It allocates
// positions ($1) and machine numbers ($2), renews the lease ($3), and counts the transaction. s has
// one row, or none if the node ($4) or its epoch ($5) may not write.
func (w *writer) fenceText() string {
	update := "UPDATE @.state SET pos = pos + $1, number = number + $2, writes = writes + 1, until = now() + $3::bigint * interval '1 microsecond'"
	if w.tracking {
		update += ", tracked = tracked + 1"
	}
	if w.lease != nil {
		return `WITH s AS (
			` + update + `
			WHERE owner = $4 AND epoch = $5 RETURNING pos, listened > now() AS heard
		)`
	}
	return `WITH f AS (
			` + update + `
			WHERE owner IS NULL RETURNING pos, listened > now() AS heard
		), s AS (
			UPDATE @.nodes SET writes = writes + 1, last_pos = f.pos, seen = now() FROM f WHERE node = $4 AND epoch = $5 RETURNING f.pos, f.heard
		)`
}

// fence queues the statement with which a transaction starts that writes. It refuses a node that may not write.
func (w *writer) fence(b *pgx.Batch, positions, numbers uint64, r *receipt) {
	b.Queue(w.shard.sql(w.fenceText()+`
		SELECT pos, heard FROM s UNION ALL
		SELECT CASE WHEN owner IS NOT DISTINCT FROM $6::uuid THEN @.refuse('SV003', 'a newer connection has replaced this one')
			ELSE @.refuse('SV002', 'another process owns the shard') END, false FROM @.state WHERE NOT EXISTS (SELECT 1 FROM s)`),
		int64(positions), int64(numbers), w.lease.microseconds(), w.node, w.epoch, w.owner).QueryRow(func(row pgx.Row) error {
		var pos int64
		err := row.Scan(&pos, &r.heard)
		r.pos, r.wrote, r.renewed = uint64(pos), err == nil, err == nil
		return err
	})
}

// close ends what is under way, and removes what the shard knows of the node.
func (w *writer) close() {
	close(w.closing)
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	if w.acquire(ctx) != nil {
		return // a statement is on its way: it ends, or the server ends it when the process is gone
	}
	defer w.release()
	if !w.connected() {
		if _, _, err := w.connect(ctx, false); err != nil {
			return // the lease runs out
		}
	}
	if w.lease != nil {
		_, _ = w.conn.Exec(ctx, w.shard.sql("UPDATE @.state SET owner = NULL, addr = '', until = now() WHERE owner = $1"), w.node)
	}
	_, _ = w.conn.Exec(ctx, w.shard.sql("DELETE FROM @.nodes WHERE node = $1"), w.node)
	closeConn(w.conn)
}
