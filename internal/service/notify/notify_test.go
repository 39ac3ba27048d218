package notify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// TestNotifier checks that a group wakes the subscriptions to its machines and those to any
// machine, that a stop wakes all of them, and that unsubscribing does not affect other
// subscriptions.
func TestNotifier(t *testing.T) {
	var n Notifier
	notified := func(b *Subscription) bool {
		select {
		case <-b.Signal:
			return true
		default:
			return false
		}
	}
	group := func(machines ...string) (s engine.Step) {
		for _, m := range machines {
			s.Writes = append(s.Writes, engine.Write{Machine: m})
		}
		return s
	}
	subs := map[string]*Subscription{}
	for _, m := range []string{"", "a", "b", "c", "d", "e"} {
		subs[m] = n.Subscribe(m)
	}
	require.Same(t, subs["e"], n.Subscribe("e"))
	n.Unsubscribe("e", subs["e"])
	n.Committed([]engine.Step{group("a", "b"), group("c", "d")}, false)
	for m, b := range subs {
		require.Equal(t, m != "e", notified(b), "machine %q", m)
		if m != "e" {
			n.Unsubscribe(m, b)
		}
	}
	n.Committed([]engine.Step{group("a")}, false)
	require.False(t, notified(subs["e"]))
	again := n.Subscribe("a")
	require.False(t, notified(again), "a new subscription is not notified of the past")
	n.Committed([]engine.Step{group("e")}, false)
	require.True(t, notified(subs["e"]), "the machine has another subscription")
	n.Committed(nil, true)
	require.True(t, notified(again))
	n.Unsubscribe("a", again)
	require.Empty(t, n.subscriptions)
	require.False(t, n.waiting.Load())
}
