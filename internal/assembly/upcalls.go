package assembly

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
)

// upcalls implements [core.Upcalls].
type upcalls struct{}

func (upcalls) NextTimer(d *core.Draft) (scheduler.Timer, core.TimerOutcome) {
	return timers.NextTimer(d)
}

func (upcalls) StateAt(ctx context.Context, db *core.DB, at core.Address, seq uint64) (any, error) {
	_, s, err := history.At(ctx, db, at, history.AtSeq(seq))
	if err != nil {
		return nil, err
	}
	return s.State, nil
}

func (upcalls) CheckLoaded(db *core.DB, k *core.Kind, id string, r *core.LoadedState) {
	feed.CheckLoaded(db, k, id, r)
}
