package scheduler

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

func TestDowntime_Paused(t *testing.T) {
	at := func(us int64) func() time.Time { return func() time.Time { return time.UnixMicro(us) } }
	for name, c := range map[string]struct {
		blocked, unblocked int64
		want               Outages
	}{
		"alone":                        {want: Outages{{100, 200, Paused}}},
		"while blocked":                {blocked: 50, want: Outages{{50, 200, Blocked}}},
		"during a commit":              {blocked: 190, want: Outages{{100, 190, Paused}, {190, 200, Blocked}}},
		"during a commit that is over": {blocked: 190, unblocked: 195, want: Outages{{100, 200, Paused}}},
		"after an outage":              {blocked: 50, unblocked: 60, want: Outages{{50, 60, Blocked}, {100, 200, Paused}}},
	} {
		var d Downtime
		if c.blocked != 0 {
			d.Block(at(c.blocked))
		}
		if c.unblocked != 0 {
			d.Unblock(at(c.unblocked))
		}
		d.Paused(100*time.Microsecond, at(200))
		assert.Equal(t, c.want, d.All(at(200)), name)
		assert.True(t, d.BlockedSince(150), name)
	}
}

type countedNotes struct {
	notes.Engine
	writes atomic.Int32
}

func (c *countedNotes) SetNote(ctx context.Context, name string, value []byte) error {
	if name == "downtime" {
		c.writes.Add(1)
	}
	return c.Engine.SetNote(ctx, name, value)
}

// Whoever wakes up first finds the pause, and it is counted and stored once.
func TestUptime_PauseIsSeenAtOnce(t *testing.T) {
	e := memory.New()
	u, counted := openUptime(t, e), &countedNotes{Engine: e}
	u.env.Notes.Engine = counted
	u.heart.last.Store(int64(time.Since(processStart)))
	u.beat()
	require.Zero(t, total(u))

	u.heart.last.Add(-int64(time.Hour))
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() { assert.InDelta(t, time.Hour, total(u), float64(time.Minute)) })
	}
	callers.Wait()
	u.beat()
	require.Eventually(t, func() bool { return counted.writes.Load() > 0 }, time.Minute, time.Millisecond)
	assert.Len(t, u.outages.All(time.Now), 1)
	assert.EqualValues(t, 1, counted.writes.Load())
}
