package postgres

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A listener receives the notifications for all shards of a pool on one connection. It is connected
// only while it has subscriptions.
type listener struct {
	latest *atomic.Pointer[shard] // see pool.latest

	mu        sync.Mutex
	byChannel map[string][]*subscription
	stop      context.CancelFunc // stops run
	stopped   chan struct{}      // closed when run has returned
	interrupt context.CancelFunc // tells run that byChannel has changed
}

// A subscription connects one call of Listen to the listener, which collects the notifications on
// the shard's channel for it.
type subscription struct {
	channel string
	signal  chan struct{} // receives a value when inbox has changed
	inbox   inbox         // guarded by listener.mu
	known   bool          // inbox.listening has been set; guarded by listener.mu
}

// An inbox contains what a listener has received for a subscription.
type inbox struct {
	payloads  []string
	listening bool // the server sends the channel's notifications
	missed    bool // notifications may have been missed
}

const refusedAgain = 30 * time.Second // wait before the next attempt, if the server rejects LISTEN

var maxPayloads = threshold.New("postgres.maxPayloads", 1000, 1) // maximum number of payloads in an inbox

// subscribe starts to collect the notifications on a channel. The subscription is first signaled
// when it is known whether LISTEN has succeeded; inbox.listening then holds the result.
func (l *listener) subscribe(channel string) *subscription {
	s := &subscription{channel: channel, signal: make(chan struct{}, 1)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.byChannel) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		stopped := make(chan struct{})
		l.byChannel = map[string][]*subscription{}
		l.stop = cancel
		l.stopped = stopped
		l.interrupt = func() {}
		go func() {
			defer close(stopped)
			l.run(ctx)
		}()
	}
	l.byChannel[channel] = append(l.byChannel[channel], s)
	l.interrupt()
	return s
}

// unsubscribe ends a subscription, and closes the connection after the last one.
func (l *listener) unsubscribe(s *subscription) {
	l.mu.Lock()
	rest := slices.DeleteFunc(l.byChannel[s.channel], func(o *subscription) bool { return o == s })
	l.byChannel[s.channel] = rest
	if len(rest) == 0 {
		delete(l.byChannel, s.channel)
	}
	l.interrupt()
	last, stopped := len(l.byChannel) == 0, l.stopped
	if last {
		l.stop()
	}
	l.mu.Unlock()
	if last {
		<-stopped
	}
}

// take returns the inbox of a subscription and empties it.
func (l *listener) take(s *subscription) inbox {
	l.mu.Lock()
	defer l.mu.Unlock()
	in := s.inbox
	s.inbox = inbox{listening: in.listening}
	return in
}

func (s *subscription) wake() {
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

// publish updates each subscription's inbox.listening from listening, the set of channels on which
// the connection is listening. That set is nil if there is no connection. publish returns the
// channels that have subscriptions, and a context that is canceled when a subscription is added or
// removed.
func (l *listener) publish(ctx context.Context, listening map[string]bool) (wanted map[string]bool, unchanged context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() != nil { // Another run may have started.
		return nil, ctx
	}
	wanted = map[string]bool{}
	for channel, all := range l.byChannel {
		wanted[channel] = true
		for _, s := range all {
			// A new subscription waits for its LISTEN, unless there is no connection.
			if is := listening[channel]; is != s.inbox.listening || (!s.known && listening == nil) {
				s.known = true
				s.inbox.listening = is
				s.inbox.missed = true
				s.wake()
			}
		}
	}
	l.interrupt()
	unchanged, l.interrupt = context.WithCancel(ctx)
	return wanted, unchanged
}

// run listens until ctx is canceled, and reconnects when necessary.
func (l *listener) run(ctx context.Context) {
	pauses := pace.Backoff{First: firstWait, Max: maxWait}
	for ctx.Err() == nil {
		began := time.Now()
		err := l.listen(ctx)
		if time.Since(began) > maxWait {
			pauses.Reset()
		}
		pause := pauses.Next()
		if codeOf(err) == codeReadOnly { // A standby does not notify.
			pause, pauses.Last = refusedAgain, maxWait
		}
		for until := time.Now().Add(pause); ctx.Err() == nil && time.Now().Before(until); {
			_, unchanged := l.publish(ctx, nil)
			_ = pace.Rest(unchanged, time.Until(until))
		}
	}
}

// listen delivers notifications until the connection fails or ctx is canceled.
func (l *listener) listen(ctx context.Context) error {
	c, err := l.latest.Load().connect(ctx, with(everySetting, map[string]string{"synchronous_commit": "off"}))
	if err != nil {
		return err
	}
	defer closeConn(c)
	for listening := map[string]bool{}; ctx.Err() == nil; {
		wanted, unchanged := l.publish(ctx, listening)
		sql := commands("LISTEN ", wanted, listening) + commands("UNLISTEN ", listening, wanted)
		if sql != "" {
			if err := execWithin(ctx, c, sql); err != nil {
				return err
			}
			listening = wanted
			continue
		}
		turn, cancel := context.WithTimeout(unchanged, deadAfter)
		err := l.deliver(turn, c)
		if turn.Err() != nil && !c.IsClosed() {
			err = execWithin(ctx, c, ";") // A server that hangs looks like one without news.
		}
		cancel()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// execWithin runs statements, and fails if the server does not respond within deadAfter.
func execWithin(ctx context.Context, c *pgx.Conn, sql string) error {
	ctx, cancel := context.WithTimeout(ctx, deadAfter)
	defer cancel()
	_, err := c.Exec(ctx, sql)
	return err
}

// commands returns SQL that runs verb (LISTEN or UNLISTEN) for each channel that is in the set some
// but not in the set except.
func commands(verb string, some, except map[string]bool) (sql string) {
	for channel := range some {
		if !except[channel] {
			sql += verb + channel + ";"
		}
	}
	return sql
}

// deliver passes notifications to the subscriptions until there is an error.
func (l *listener) deliver(ctx context.Context, c *pgx.Conn) error {
	for {
		n, err := c.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		l.mu.Lock()
		for _, s := range l.byChannel[n.Channel] {
			s.inbox.payloads = append(s.inbox.payloads, n.Payload)
			if len(s.inbox.payloads) > maxPayloads {
				s.inbox.payloads, s.inbox.missed = nil, true
			}
			s.wake()
		}
		l.mu.Unlock()
	}
}
