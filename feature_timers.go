package savepoint

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

// runTimers runs the timers of a kind. For a kind of package keep, a due timer calls expire instead
// of appending an event. For other kinds, expire is nil.
func (db *DB) runTimers(ctx context.Context, k *kind, expire func(context.Context, string) error) error {
	if err := db.callbacks.Check(); err != nil { // It would hold the callback's machine forever.
		return outwardf("run timers: %w", err)
	}
	if err := db.checkCanFire(); err != nil {
		return outward(err)
	}
	if k.timer == nil {
		return outwardf("%w: kind %q has no Timer", ErrUnsupported, k.name)
	}
	if k.patched != nil && expire == nil {
		return outwardf("%w: kind %q belongs to package keep: call RunTimers of its keep.Store", ErrUnsupported, k.name)
	}
	env := timers.Env{
		Kind: k.name, KeyPrefix: k.keyOf(""), Machines: timed{db, k, expire}, Queue: &k.timers, Callback: expire != nil,
		Uptime: db.uptime, Stopped: func() error { return outward(db.checkCanFire()) }, Committing: func() bool { return db.committer.since.Load() != 0 },
		Now: db.opt.Now, WallClock: db.opt.wallClock, Log: db.log,
		Yielder: db.catalog.NewYielder, Remote: db.owner != nil || db.opt.Shared, Shared: db.opt.Shared, Notifier: &db.notifier,
	}
	if k.strategy.keepsEvents() {
		env.Feed, _ = contract.As[engine.Feeder](db.eng)
	}
	ctx, cancel := db.tasks.Bind(ctx)
	defer cancel(nil)
	err := timers.Serve(ctx, env)
	if errors.Is(err, timers.ErrRunning) {
		return outwardf("%w: the timers of kind %q are already running", ErrBusy, k.name)
	}
	return err
}

// checkCanFire returns the reason why timers can no longer fire, or nil.
func (db *DB) checkCanFire() error {
	if db.closed.Load() {
		return ErrClosed
	}
	return db.writable()
}

// timed implements [timers.Machines], which documents the methods.
type timed struct {
	db     *DB
	kind   *kind
	expire func(ctx context.Context, id string) error // see runTimers
}

func (t timed) InMemory() (ids []string) {
	for _, m := range t.db.cache.machines() {
		if m.kind == t.kind {
			ids = append(ids, m.id)
		}
	}
	return ids
}

var timersPage = threshold.New("savepoint.timersPage", 1024, 1) // machines per read on startup

// InPlay omits a finished machine that a new migration puts back in play. The background survey
// schedules its timer later.
func (t timed) InPlay(ctx context.Context, fn func(ids []string) error) error {
	if err := fn(t.kind.catalog.FormerlyInPlay(ctx)); err != nil {
		return err
	}
	var ids []string
	for h, err := range t.kind.heads(ctx, catalog.Filter{InPlay: true, SoFar: true}) {
		if h.ID == "" { // An error with an ID is about that machine only.
			return err
		}
		ids = append(ids, h.ID)
		if len(ids) == timersPage {
			if err := fn(ids); err != nil {
				return err
			}
			ids = ids[:0]
		}
	}
	return fn(ids)
}

func (t timed) Look(ctx context.Context, id string) (none timers.Timer, err error) {
	db := t.db
	k := t.kind
	db.preload(ctx, k, id)
	if !db.opt.Shared && k.machines.find(id) != nil { // Its latest writes may not be durable yet.
		return none, errInMemory
	}
	s, _, _, err := db.rebuild(ctx, k, id, engine.All, 0)
	if errors.Is(err, ErrNotFound) || outdated.Is(err) { // A rollback writes, which causes another Look.
		return none, nil
	}
	if err != nil {
		return none, err
	}
	due, err := db.timerOfRebuilt(k, id, s)
	if err != nil || due.IsZero() {
		return none, err
	}
	return timerAt(due, &s.head), nil
}

var errInMemory = errors.New("the machine is in memory")

// timerStats returns Stats.Timers.
func (db *DB) timerStats() map[string]report.TimerStats {
	all := map[string]report.TimerStats{}
	kinds, _ := db.kinds.named(nil)
	for _, k := range kinds {
		if k.timer != nil && !k.untyped() {
			all[k.name] = k.timers.Stats(db.opt.Now(), db.metrics.start)
		}
	}
	return all
}
