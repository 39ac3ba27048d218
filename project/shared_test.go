//go:build slow

package project_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
)

// pair is two processes on one store, of which the first runs the projection.
type pair struct {
	link          *faulty.Memory // between the first process and the store
	one, two      *savepoint.DB
	first, second *probe
	scores        *savepoint.Store[Score] // the second process's store
}

func startPair(t *testing.T, first handler) *pair {
	store := memory.New()
	p := &pair{link: faulty.WrapMemory(store.Share())}
	p.one = openWith(t, "one", savepoint.Options{Engine: p.link, Shared: true})
	p.two = openOn(t, store, savepoint.Options{Shared: true, Now: func() time.Time { return time.Now().Add(day) }})
	must(savepoint.Register(p.one, scoreKind()))
	p.scores = must(savepoint.Register(p.two, scoreKind()))
	p.first = launch(t, p.one, accepting, first)
	synctest.Wait()
	p.second = launch(t, p.two, accepting, nil)
	add(t, p.scores, "m", 1)
	pass(time.Minute)
	return p
}

// leaseUnreachable keeps a process from renewing or releasing its lease.
func leaseUnreachable(_ context.Context, call string) error {
	if strings.HasSuffix(call, "lease/p") {
		return savepoint.ErrUnavailable
	}
	return nil
}

func TestShared_CleanHandover(t *testing.T) {
	for name, stop := range map[string]func(*pair){
		"cancel": func(p *pair) { p.first.stop() },
		"close":  func(p *pair) { p.one.Close() },
	} {
		bubble(t, name, func(t *testing.T) {
			p := startPair(t, nil)
			assert.Equal(t, report.FeedStats{Pos: 1, Standby: true}, p.two.Stats().Feeds["p"])
			assert.Empty(t, reasons(p.two))
			p.link.Inject(onCalls(func(_ context.Context, call string) error { // Close must wait for a slow release
				if call == "read lease/p" {
					time.Sleep(10 * time.Millisecond)
				}
				return nil
			}))
			stop(p)
			add(t, p.scores, "m", 2)
			pass(time.Second)
			assert.Equal(t, []int{1}, p.first.points())
			assert.Equal(t, []int{2}, p.second.points())
			assert.Equal(t, report.FeedStats{Pos: 2}, p.two.Stats().Feeds["p"])
		})
	}
}

// A slow handler keeps the lease, even after its context is canceled.
func TestShared_SlowHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startPair(t, func(context.Context, []savepoint.AnyRecord) error { time.Sleep(5 * time.Minute); return nil })
		p.first.stop()
		pass(time.Second)
		assert.Equal(t, []int{1}, p.first.points())
		assert.Empty(t, p.second.points())
	})
}

func TestShared_LeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startPair(t, nil)
		heal := p.link.Inject(onCalls(leaseUnreachable))
		pass(7 * time.Second)
		assert.True(t, p.two.Stats().Feeds["p"].Standby)
		pass(4 * time.Second)
		add(t, p.scores, "m", 2)
		pass(time.Second)
		assert.Equal(t, []int{2}, p.second.points())

		heal()
		pass(2 * time.Minute)
		assert.True(t, p.one.Stats().Feeds["p"].Standby)
		assert.Empty(t, reasons(p.one))
		p.second.stop()
		add(t, p.scores, "m", 3)
		pass(time.Second)
		assert.Equal(t, []int{1, 3}, p.first.points())
	})
}

func TestShared_FormerHolderCannotMovePositionBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		canceled, proceed := make(chan struct{}), make(chan struct{})
		p := startPair(t, func(ctx context.Context, _ []savepoint.AnyRecord) error {
			<-ctx.Done()
			close(canceled)
			<-proceed
			return nil
		})
		heal := p.link.Inject(onCalls(func(ctx context.Context, call string) error { // the renewal hangs
			if call == "read lease/p" {
				<-ctx.Done()
			}
			return ctx.Err()
		}))
		<-canceled
		assert.Empty(t, p.second.points(), "the handler is canceled before the takeover")
		last := add(t, p.scores, "m", 2, 3)
		pass(time.Minute)
		require.Equal(t, []int{1, 2, 3}, p.second.points())

		heal()
		close(proceed)
		pass(time.Minute)
		assert.Equal(t, last, must(p.two.FeedPos(t.Context(), "p")))
		assert.Equal(t, []int{1}, p.first.points())
		assert.NoError(t, p.first.ended())
	})
}
