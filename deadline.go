package savepoint

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/liap-tui/savepoint/internal/service/timers"
)

// pastDeadline returns the deadline of the timer whose event is record seq, which was written at
// the time fired. Like a pending timer, it is derived from the state: Kind.Timer gets the state
// before the record, and sees only the outages up to that time.
func (db *DB) pastDeadline(ctx context.Context, at address, seq uint64, fired int64) (none timers.Deadline, err error) {
	k := at.kind
	switch {
	case db.kinds.storeOf(k.name) == nil || k.untyped():
		return none, errors.New("it requires the Go types of the game")
	case k.timer == nil || seq <= 1:
		return none, errors.New("the game has no timer before this move")
	}
	s, _, _, err := db.rebuild(ctx, k, at.id, seq-1, 0)
	if err != nil {
		return none, fmt.Errorf("the state before this move cannot be rebuilt: %w", err)
	}
	var due, without time.Time
	usesOutages := timers.AsOf(fired, func() { due, err = db.timerOfRebuilt(k, at.id, s) })
	if err == nil {
		timers.AsOf(math.MinInt64, func() { without, err = db.timerOfRebuilt(k, at.id, s) })
	}
	outages, exactSince := db.uptime.Outages(ctx).Exact()
	d := timers.Deadline{Since: s.head.Active(), Due: timers.Micros(due)}
	switch {
	case err != nil:
		return none, err
	case usesOutages && d.Since < exactSince:
		return none, errors.New("it depends on outages that are no longer stored")
	case due.IsZero() || d.Due > fired:
		return none, errors.New("the game's timer has changed since, or did not cause this move")
	}
	if usesOutages && !without.IsZero() {
		d.Added = d.Due - timers.Micros(without)
	}
	d.Down = outages.Between(d.Since, d.Due)
	return d, nil
}
