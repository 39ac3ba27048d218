package postgres

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Listeners are notified after the transaction, on another connection. A NOTIFY inside the
// transaction would serialize the commits of all shards in a cluster. If a process dies between the
// commit and the notification, listeners discover the write by polling the write count.

// A notifier tells other processes, through PostgreSQL's NOTIFY, which machines this process has
// written to.
type notifier struct {
	reader *reader
	wake   chan struct{}

	mu   sync.Mutex
	keys map[string]struct{}
}

const (
	maxNotification = 7900 // bytes; PostgreSQL requires fewer than 8,000
	anyMachine      = "*"
)

var maxNotifiedKeys = threshold.New("postgres.maxNotifiedKeys", 2000, 1) // keys; beyond that, anyMachine is sent instead

func newNotifier(r *reader) *notifier {
	return &notifier{reader: r, wake: make(chan struct{}, 1), keys: map[string]struct{}{}}
}

// add queues a notification for each machine in the steps that were stored successfully.
func (n *notifier) add(steps []engine.Step, out []engine.Result) {
	n.mu.Lock()
	for i := range steps {
		for j := 0; out[i].Err == nil && j < len(steps[i].Writes); j++ {
			n.keys[steps[i].Writes[j].Machine] = struct{}{}
		}
	}
	n.mu.Unlock()
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// take empties the queue, and returns NOTIFY payloads that list the queued machines. Each payload
// starts with node, the ID of this engine's writer, so that the engine can ignore its own
// notifications.
func (n *notifier) take(node [16]byte) (payloads []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	from := fmt.Sprintf("%x", node)
	if len(n.keys) > maxNotifiedKeys {
		clear(n.keys)
		return []string{from + "," + anyMachine}
	}
	payload := from
	for key := range n.keys {
		coded := base64.RawURLEncoding.EncodeToString([]byte(key))
		if len(payload)+1+len(coded) > maxNotification {
			payloads, payload = append(payloads, payload), from
		}
		payload += "," + coded
	}
	if payload != from {
		payloads = append(payloads, payload)
	}
	clear(n.keys)
	return payloads
}

// run sends notifications until ctx is done.
func (n *notifier) run(ctx context.Context, node [16]byte) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		}
		payloads := n.take(node)
		_ = n.reader.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
			_, err := c.Exec(ctx, "SELECT pg_notify($1, p) FROM unnest($2::text[]) AS p", n.reader.shard.channel(), payloads)
			return err
		})
	}
}

const (
	lookEvery   = 10 * time.Second       // interval of polls for writes whose notification was missed
	lookOften   = 100 * time.Millisecond // the same if the server does not notify, as on a standby
	listenedFor = time.Minute            // writers stop notifying after this, unless a listener announces itself again
	listenAgain = listenedFor / 3
)

// listen implements the Listen method of engine.Listener. It passes on the notifications that the
// pool's listener receives. To catch writes whose notification was missed, it also polls the
// shard's count of writes: rarely while notifications work, and often otherwise.
func (e *shardEngine) listen(ctx context.Context, heard func(machine string)) error {
	if e.isClosed() {
		return engine.ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.background, cancel)()
	defer e.shard.witness.AfterStop(cancel)()
	sub := e.pool.listener.subscribe(e.shard.channel())
	defer e.pool.listener.unsubscribe(sub)
	var w watch
	for poll := time.NewTimer(lookEvery); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-poll.C:
			poll.Reset(e.look(ctx, &w, heard))
		case <-sub.signal:
			in := e.pool.listener.take(sub)
			e.hear(in.payloads, heard)
			if in.missed {
				w = watch{listening: in.listening}
				poll.Reset(0)
			}
		}
	}
	if e.isClosed() {
		return engine.ErrClosed
	}
	return cmp.Or(e.shard.explain(e.shard.witness.Err()), ctx.Err())
}

// A watch is the polling state of one call of Listen. It is reset whenever a notification may have
// been missed.
type watch struct {
	listening bool      // the pool's listener receives the shard's notifications
	announced time.Time // when writers were last asked to notify
	polled    bool
	writes    int64 // the shard's count of writes at the last poll
}

// look polls the shard's count of writes, and calls heard("") on the first poll and whenever the
// count has changed. It also periodically asks the writers to send notifications. It returns the
// time until the next poll.
func (e *shardEngine) look(ctx context.Context, w *watch, heard func(machine string)) time.Duration {
	if w.listening && time.Since(w.announced) > listenAgain {
		ctx, dog := e.startWatchdog(ctx)
		if lost, err := e.once(ctx, dog, e.announce); err == nil {
			w.announced = time.Now()
		} else if !lost && ctx.Err() == nil { // The role may only read.
			w.listening = false
		}
		dog.stop()
	}
	var writes int64
	if e.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return e.queryChecked(ctx, c, "SELECT writes FROM @.state", nil, func(rows pgx.Rows) (err error) {
			writes, err = pgx.CollectOneRow(rows, pgx.RowTo[int64])
			return err
		})
	}) != nil {
		return maxWait
	}
	if !w.polled || writes != w.writes {
		heard("")
	}
	w.polled, w.writes = true, writes
	if !w.listening || time.Since(w.announced) > listenAgain+lookEvery {
		return lookOften
	}
	return lookEvery
}

// announce asks the shard's writers to send notifications for the duration listenedFor, by updating
// the table state. If a writer has locked that table's row, announce waits for only a second and
// then fails. A longer wait would block c, which other shards also need.
func (e *shardEngine) announce(ctx context.Context, c *pgx.Conn) error {
	_, err := c.PgConn().Exec(ctx, e.shard.sql(fmt.Sprintf(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE; SET LOCAL lock_timeout = '1s';
		UPDATE @.state SET listened = now() + interval '%d microseconds'`, listenedFor.Microseconds()))).ReadAll()
	return err
}

// hear calls heard for each machine that the notification payloads list. It skips this engine's own
// notifications.
func (e *shardEngine) hear(payloads []string, heard func(machine string)) {
	own := ""
	if e.writer != nil {
		own = fmt.Sprintf("%x", e.writer.node)
	}
	for _, payload := range payloads {
		from, keys, _ := strings.Cut(payload, ",")
		if from == own {
			continue
		}
		for coded := range strings.SplitSeq(keys, ",") {
			key, err := base64.RawURLEncoding.DecodeString(coded)
			if err != nil { // anyMachine is not valid base64, and is reported as ""
				key = nil
			}
			heard(string(key))
		}
	}
}
