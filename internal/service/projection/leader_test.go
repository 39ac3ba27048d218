package projection

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/run/task"
)

// A process runs the projection "a" until it is canceled, and then takes linger to stop.
type process struct {
	*Leader
	cancel context.CancelFunc
	result chan error
}

func start(t *testing.T, e *memory.Engine, linger time.Duration) process {
	ctx, cancel := context.WithCancel(t.Context())
	p := process{newRegistry(t, e, nil).Leader("a"), cancel, make(chan error, 1)}
	go func() {
		defer close(p.result)
		p.result <- p.Lead(ctx, func() {}, func(ctx context.Context) error {
			<-ctx.Done()
			time.Sleep(linger)
			return context.Cause(ctx)
		})
	}()
	t.Cleanup(func() { <-p.result })
	synctest.Wait()
	return p
}

func (p process) standby() bool { return p.registry.Stats(0)["a"].Standby }

func TestLeader_HoldsTheLeaseUntilTheHandlerHasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := memory.New()
		first, second := start(t, e, 3*leaseExpiry), start(t, e, 0)
		first.cancel()
		time.Sleep(2 * leaseExpiry)
		assert.True(t, first.Leading())
		assert.False(t, second.Leading())
		assert.True(t, second.standby())

		assert.Equal(t, context.Canceled, <-first.result)
		time.Sleep(time.Second)
		assert.True(t, second.Leading(), "a released lease need not expire")
		assert.False(t, second.standby())
	})
}

func TestLeader_NeverOverwritesItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, e := t.Context(), memory.New()
		p := start(t, e, 0)
		require.NoError(t, p.savePosition(ctx, []byte("1")))
		require.NoError(t, e.SetNote(ctx, "feed/a", []byte("set by hand")))
		require.NoError(t, p.savePosition(ctx, []byte("2")))

		require.NoError(t, e.SetNote(ctx, "lease/a", []byte("successor")))
		require.NoError(t, e.SetNote(ctx, "feed/a", []byte("9")))
		assert.ErrorIs(t, p.savePosition(ctx, []byte("3")), ErrLeaseLost)
		b, err := e.Note(ctx, "feed/a")
		require.NoError(t, err)
		assert.Equal(t, "9", string(b))
		assert.ErrorIs(t, <-p.result, ErrLeaseLost)
	})
}

func TestLeader_ReplacesEmptyNotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, e := t.Context(), memory.New()
		require.NoError(t, e.SetNote(ctx, "lease/a", []byte{}))
		require.NoError(t, e.SetNote(ctx, "feed/a", []byte{}))
		p := start(t, e, 0)
		require.True(t, p.Leading())
		assert.NoError(t, p.savePosition(ctx, []byte("1")))
	})
}

func TestLeader_ShutdownWaitsBrieflyForTheRelease(t *testing.T) {
	for _, linger := range []time.Duration{handoverWait / 2, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			p, began := start(t, memory.New(), linger), time.Now()
			tasks := p.registry.env.Tasks
			tasks.Stop(task.BeforeWrites)
			assert.ErrorIs(t, p.registry.Leader("b").Lead(t.Context(), func() {}, func(context.Context) error { return nil }), engine.ErrClosed)
			tasks.Stop(task.BeforeEngine)
			tasks.Wait(t.Context(), task.BeforeEngine)
			assert.Equal(t, min(linger, handoverWait), time.Since(began))
			assert.ErrorIs(t, <-p.result, engine.ErrClosed)
		})
	}
}
