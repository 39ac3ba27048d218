package savepoint

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// waitForCommit waits until the subscription is signaled. It returns an error if no further signal
// is possible. stopped is the error that made the database stop accepting writes, or nil.
// waitForCommit sets *waited, so that the check for a call from inside a callback runs only on a
// reader's first wait.
func (db *DB) waitForCommit(ctx context.Context, sub *subscription, stopped *error, waited *bool) error {
	if stopped != nil {
		return fmt.Errorf("%w: %w", ErrStopped, *stopped)
	}
	if !*waited { // Inside a callback, waiting would hold a machine's lock until the next write.
		if err := db.callbacks.Check(); err != nil {
			return err
		}
		*waited = true
	}
	select {
	case <-sub.signal:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-db.background.Done():
		return ErrClosed
	}
}

// notifier wakes the goroutines that wait for records. To miss no record, they subscribe first,
// then read the engine, and wait for the signal only if they found nothing. The committer never
// waits for them.
type notifier struct {
	waiting atomic.Bool // there is a subscription

	mu            sync.Mutex
	subscriptions map[string]*subscription // by machine key; "" is for any machine
}

// A subscription is shared by all goroutines that wait for one machine.
type subscription struct {
	signal  chan struct{} // closed by the next group that writes to the machine
	waiters int
}

// subscribe returns the subscription for a machine. The caller must call unsubscribe, whether or
// not it was signaled.
func (n *notifier) subscribe(machine string) *subscription {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.subscriptions[machine]
	if s == nil {
		s = &subscription{signal: make(chan struct{})}
		if n.subscriptions == nil {
			n.subscriptions = map[string]*subscription{}
		}
		n.subscriptions[machine] = s
		n.waiting.Store(true)
	}
	s.waiters++
	return s
}

func (n *notifier) unsubscribe(machine string, s *subscription) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.waiters--; s.waiters == 0 && n.subscriptions[machine] == s {
		n.drop(machine)
	}
}

func (n *notifier) drop(machine string) {
	delete(n.subscriptions, machine)
	n.waiting.Store(len(n.subscriptions) > 0)
}

// notify signals the subscriptions for the machines that the committed steps wrote to. If stopped
// is set, the database has stopped accepting writes, and notify signals all subscriptions.
func (n *notifier) notify(steps []engine.Step, stopped bool) {
	if stopped {
		n.heard("")
		return
	}
	if !n.waiting.Load() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.signal("")
	for i := range steps {
		for j := range steps[i].Writes {
			n.signal(steps[i].Writes[j].Machine)
		}
	}
}

// listen wakes waiting readers when other processes write, until the database is closed.
func (db *DB) listen(l engine.Listener) {
	for {
		err := l.Listen(db.background, db.notifier.heard)
		if db.background.Err() != nil || errors.Is(err, ErrClosed) {
			return
		}
		db.log.Warn("change notifications from other processes were interrupted; reconnecting (no data is lost, but watchers and feeds may see writes late)", "path", db.path, "error", err)
		if pace.Rest(db.background, time.Second) != nil {
			return
		}
	}
}

// lookForOthers wakes waiting readers every second, until the database is closed. It is for engines
// that do not report the writes of other processes.
func (db *DB) lookForOthers() {
	each := time.NewTicker(time.Second)
	defer each.Stop()
	for {
		select {
		case <-each.C:
			db.notifier.heard("")
		case <-db.background.Done():
			return
		}
	}
}

// heard signals the subscriptions for a machine that another process has written to, or all
// subscriptions if the machine is unknown.
func (n *notifier) heard(machine string) {
	if !n.waiting.Load() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if machine == "" {
		for machine := range n.subscriptions {
			n.signal(machine)
		}
		return
	}
	n.signal("")
	n.signal(machine)
}

// wake signals the subscription for one machine. Unlike notify, it does not signal the readers that
// wait for a record of any machine.
func (n *notifier) wake(machine string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.signal(machine)
}

func (n *notifier) signal(machine string) {
	if s := n.subscriptions[machine]; s != nil {
		close(s.signal)
		n.drop(machine)
	}
}
