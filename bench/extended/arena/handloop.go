package arena

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"
)

// A handLoop runs one match in real time, for the servers that lack package room. Like a room, it
// has a goroutine, an inbox, and a channel with the latest frame for each connection.
type handLoop struct {
	accounts [seats]string
	latest   [seats]chan []byte

	mu    sync.Mutex
	inbox []input
}

// startByHand starts a match with a handLoop.
func (h *hall) startByHand(ctx context.Context, id string, s setup) (link, error) {
	t, err := h.server.start(id, s)
	if err != nil {
		return nil, err
	}
	l := &handLoop{accounts: s.Accounts}
	for seat := range l.latest {
		l.latest[seat] = make(chan []byte, 1)
	}
	h.running.Go(func() {
		if err := l.run(ctx, t.(heldTable), h.countTick); err != nil {
			h.fail(err)
		}
	})
	return l, nil
}

// A heldTable is a table that keeps the state of its match itself.
type heldTable interface {
	table
	state() *match
}

func (l *handLoop) run(ctx context.Context, t heldTable, count func()) error {
	ticker := time.NewTicker(tickTime)
	defer ticker.Stop()
	var inputs []input
	for m := t.state(); !m.ended(); {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		l.mu.Lock()
		inputs, l.inbox = l.inbox, inputs[:0]
		l.mu.Unlock()
		count()
		err := t.tick(inputs)
		if err == nil && m.ended() {
			err = t.finish()
		}
		if err == nil {
			err = l.show(m)
		}
		if err != nil {
			return err
		}
	}
	for _, latest := range l.latest {
		close(latest)
	}
	return nil
}

func (l *handLoop) show(m *match) error {
	for seat, latest := range l.latest {
		frame, err := m.frame(l.accounts[seat])
		if err != nil {
			return err
		}
		select {
		case <-latest:
		default:
		}
		latest <- frame
	}
	return nil
}

func (l *handLoop) send(_ string, in input) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inbox = append(l.inbox, in)
	return nil
}

func (l *handLoop) frames(ctx context.Context, account string) iter.Seq2[[]byte, error] {
	latest := l.latest[slices.Index(l.accounts[:], account)]
	return func(yield func([]byte, error) bool) {
		for {
			select {
			case frame, ok := <-latest:
				if !ok || !yield(frame, nil) {
					return
				}
			case <-ctx.Done():
				yield(nil, context.Cause(ctx))
				return
			}
		}
	}
}
