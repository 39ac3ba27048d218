package operations_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// A stallingEngine delays its next commit.
type stallingEngine struct {
	engine.Engine
	next atomic.Int64
}

func (e *stallingEngine) Commit(ctx context.Context, steps []engine.Step, results []engine.Result) error {
	time.Sleep(time.Duration(e.next.Swap(0)))
	return e.Engine.Commit(ctx, steps, results)
}

// stallLines collects the log's lines about stalls. It blocks until open is closed.
type stallLines struct {
	open  chan struct{}
	mu    sync.Mutex
	lines []string
}

func (l *stallLines) Write(p []byte) (int, error) {
	<-l.open
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(p), "stalled") {
		l.lines = append(l.lines, string(p))
	}
	return len(p), nil
}

func (l *stallLines) all() []string {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines
}

func TestStall_IsLogged(t *testing.T) {
	const margin = 100 * time.Millisecond
	for name, c := range map[string]struct {
		stall           time.Duration
		within, blocked bool
		logged          bool
	}{
		"short, with ticks": {stall: time.Second - margin, within: true},
		"with ticks":        {stall: time.Second + margin, within: true, logged: true},
		"short":             {stall: 10*time.Second - margin},
		"long":              {stall: 10*time.Second + margin, logged: true},
		"very long":         {stall: time.Hour, within: true, logged: true},
		"the log blocks":    {stall: time.Minute, blocked: true, logged: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log, disk := &stallLines{open: make(chan struct{})}, &stallingEngine{Engine: memory.New()}
				unblock := sync.OnceFunc(func() { close(log.open) })
				if !c.blocked {
					unblock()
				}
				db, s := tally.OpenOn(t, disk, savepoint.Options{
					Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
				var options []savepoint.WriteOption
				if c.within {
					options = append(options, savepoint.Within(time.Millisecond))
				}
				lines := 0
				for range 2 {
					disk.next.Store(int64(c.stall))
					ack := s.Go(t.Context(), "a", tally.Added{N: 1}, options...)
					time.Sleep(c.stall - margin/2)
					if !c.blocked {
						reported := slices.ContainsFunc(db.Health().Reasons, func(r report.HealthReason) bool { return r.What == "hangs" || r.What == "queue" })
						assert.Equal(t, c.logged, reported, "Health and the log agree")
						if c.logged {
							require.Len(t, log.all(), lines+1)
							assert.Contains(t, log.all()[lines], "writes are stalled")
						}
					}
					<-ack.Done()
					if c.logged {
						lines += 2
					}
				}
				unblock()
				time.Sleep(time.Minute)
				require.Len(t, log.all(), lines)
				if c.logged {
					assert.Regexp(t, "stalled commit has returned.* lasted="+c.stall.String(), log.all()[lines-1])
				}
			})
		})
	}
}
