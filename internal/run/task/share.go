package task

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// A Share is a budget of time for background work: one part in this many. The tasks that use the
// same Share take that part together, however many kinds and jobs there are.
type Share int

const (
	// Idle is for checks that only report, and may take days.
	Idle Share = 50
	// Steady is for passes that read all machines, and must finish within hours.
	Steady Share = 4
	// Brisk is for work that is overdue or short.
	Brisk Share = 2
)

// Rest charges the time since began to a share, and sleeps until that share allows more work. If
// ctx is done first, it returns context.Cause(ctx).
func (g *Group) Rest(ctx context.Context, s Share, began time.Time) error {
	g.mu.Lock()
	until := g.spent[s]
	if until.Before(began) {
		until = began
	}
	until = until.Add(time.Since(began) * time.Duration(s))
	g.spent[s] = until
	g.mu.Unlock()
	return pace.Rest(ctx, time.Until(until))
}
