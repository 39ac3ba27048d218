// Package notify wakes the goroutines that wait for a write to one machine, or to any machine.
package notify

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// A Notifier wakes the goroutines that wait for records. To miss no record, they subscribe first,
// then read the engine, and wait for the signal only if they found nothing. The committer never
// waits for them.
type Notifier struct {
	waiting atomic.Bool // there is a subscription

	mu            sync.Mutex
	subscriptions map[string]*Subscription // by machine key; "" is for any machine
}

// A Subscription is shared by all goroutines that wait for one machine.
type Subscription struct {
	Signal  chan struct{} // closed by the next group that writes to the machine
	waiters int
}

// Subscribe returns the subscription for a machine. The caller must call Unsubscribe, whether or
// not it was signaled.
func (n *Notifier) Subscribe(machine string) *Subscription {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.subscriptions[machine]
	if s == nil {
		s = &Subscription{Signal: make(chan struct{})}
		if n.subscriptions == nil {
			n.subscriptions = map[string]*Subscription{}
		}
		n.subscriptions[machine] = s
		n.waiting.Store(true)
	}
	s.waiters++
	return s
}

// Unsubscribe ends a subscription.
func (n *Notifier) Unsubscribe(machine string, s *Subscription) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s.waiters--
	if s.waiters == 0 && n.subscriptions[machine] == s {
		n.drop(machine)
	}
}

func (n *Notifier) drop(machine string) {
	delete(n.subscriptions, machine)
	n.waiting.Store(len(n.subscriptions) > 0)
}

// Committed signals the subscriptions for the machines that the committed steps wrote to. If
// stopped is set, the database has stopped accepting writes, and Committed signals all of them.
func (n *Notifier) Committed(steps []engine.Step, stopped bool) {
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

// Listen wakes waiting readers when other processes write, until ctx is done. It returns an error
// only if the database has lost writes; see engine.Server.
func (n *Notifier) Listen(ctx context.Context, l engine.Listener, log *slog.Logger) error {
	for {
		err := l.Listen(ctx, n.heard)
		if ctx.Err() != nil || errors.Is(err, engine.ErrClosed) {
			return nil
		}
		if errors.Is(err, engine.ErrLost) {
			return err
		}
		log.Warn("change notifications from other processes were interrupted; reconnecting (no data is lost, but watchers and feeds may see writes late)", "error", err)
		if pace.Rest(ctx, time.Second) != nil {
			return nil
		}
	}
}

// Poll wakes waiting readers every second, until ctx is done. It is for engines that do not report
// the writes of other processes.
func (n *Notifier) Poll(ctx context.Context) {
	for pace.Rest(ctx, time.Second) == nil {
		n.heard("")
	}
}

// heard signals the subscriptions for a machine that another process has written to, or all
// subscriptions if the machine is unknown.
func (n *Notifier) heard(machine string) {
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

// Wake signals the subscription for one machine. Unlike Committed, it does not signal the readers
// that wait for a record of any machine.
func (n *Notifier) Wake(machine string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.signal(machine)
}

func (n *Notifier) signal(machine string) {
	if s := n.subscriptions[machine]; s != nil {
		close(s.Signal)
		n.drop(machine)
	}
}
