package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/health"
)

// commitEnv returns the functions through which the committer uses the database.
func (db *DB) commitEnv() commitEnv {
	commit := db.commitSteps
	site := db.Backup.Site()
	if site != nil && db.Options.Backup.Strict {
		commit = func(steps []engine.Step, results []engine.Result) error {
			local := func() error { return db.commitSteps(steps, results) }
			return site.CommitStrictly(db.CommitContext, local)
		}
	}
	delayed := func() int {
		n, _ := db.queue.Patient()
		return n
	}
	return commitEnv{
		commit: db.Uptime.Watch(health.LogStalls(db.Log.With("path", db.Path), delayed, commit)),
		stopped: func(cause error) {
			db.Uptime.Block()
			if site != nil && errors.Is(cause, engine.ErrLost) {
				db.Log.Error("writing has stopped: stop this server, and keep its file, which may contain moves that the backup lacks", "path", db.Path, "error", cause)
			} else {
				db.Log.Error("writing has stopped: reopen the database", "path", db.Path, "error", cause)
			}
			db.Hooks.Stopped(cause)
		},
		committed: db.Metrics.group,
		stored: func(s *step, result *engine.Result) {
			db.Metrics.stored(s, result)
			db.reportStored(s)
			if db.Options.Shared {
				db.tellTimers(s.writes, result.Pos)
			}
			db.Mirrors.Stored(s.first)
			db.Mirrors.Stored(s.writes)
		},
		resolving: func(a *Ack, err error, now time.Time) {
			db.Metrics.wrote(a, err, now)
			db.reportResolved(a, err, now)
		},
		notify:    db.Notifier.Committed,
		machineOf: db.Kinds.MachineOf,
		timeout:   db.Timeout,
	}
}

// tellTimers tells the timers at which positions this process has stored records. A write without
// records has not called Kind.Timer, and its position may belong to another process's record.
func (db *DB) tellTimers(writes []engine.Write, positions []uint64) {
	for i := range writes {
		kind, id, _ := SplitKey(writes[i].Machine)
		if k := db.Kinds.FindStored(kind); k != nil && len(writes[i].Events) > 0 {
			k.Timers.Own.Stored(id, positions[i])
		}
	}
}

// commitSteps stores the pending notes of the kinds, and then commits steps to the engine.
func (db *DB) commitSteps(steps []engine.Step, results []engine.Result) error {
	db.CommitLock.Lock()
	defer db.CommitLock.Unlock()
	ctx := db.CommitContext
	if err := db.Kinds.Unnoted.Store(ctx, db.Engine, steps); err != nil {
		return err
	}
	err := db.Engine.Commit(ctx, steps, results)
	db.Catalog.Committed(steps, results, err)
	if errors.Is(err, savepoint.ErrDiskFull) && errors.Is(err, engine.ErrNothingStored) {
		if stopped := db.fileStopped(); stopped != nil { // The disk was full at Open, but is no longer.
			return fmt.Errorf("%w: %w", engine.ErrNothingStored, stopped)
		}
	}
	return err
}
