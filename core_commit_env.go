package savepoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// commitEnv returns the functions through which the committer uses the database.
func (db *DB) commitEnv() commitEnv {
	commit := func(steps []engine.Step, results []engine.Result) error {
		db.storing.Lock()
		defer db.storing.Unlock()
		ctx := db.committing
		if err := db.kinds.unnoted.Store(ctx, db.eng, steps); err != nil {
			return err
		}
		err := db.eng.Commit(ctx, steps, results)
		db.catalog.Committed(steps, results, err)
		if errors.Is(err, ErrDiskFull) && errors.Is(err, engine.ErrNothingStored) {
			if stopped := db.fileStopped(); stopped != nil { // The disk was full at Open, but is no longer.
				return fmt.Errorf("%w: %w", engine.ErrNothingStored, stopped)
			}
		}
		return err
	}
	site := db.backup.Site()
	if site != nil && db.opt.Backup.Strict {
		local := commit
		commit = func(steps []engine.Step, results []engine.Result) error {
			return site.CommitStrictly(db.committing, func() error { return local(steps, results) })
		}
	}
	return commitEnv{
		commit: db.uptime.Watch(commit),
		stopped: func(cause error) {
			db.uptime.Block()
			advice := "reopen the database"
			if site != nil && errors.Is(cause, engine.ErrLost) {
				advice = "stop this server, and keep its file, which may contain moves that the backup lacks"
			}
			db.log.Error("writing has stopped: "+advice, "path", db.path, "error", cause)
			db.hooks.stopped(cause)
		},
		committed: db.metrics.group,
		stored: func(s *step, result *engine.Result) {
			db.metrics.stored(s, result)
			db.hooks.stored(s)
			db.mirrors.Stored(s.first)
			db.mirrors.Stored(s.writes)
		},
		resolving: func(a *Ack, err error, now time.Time) {
			db.metrics.wrote(a, err, now)
			db.hooks.resolved(a, err, now)
		},
		notify:    db.notifier.Committed,
		machineOf: db.kinds.machineOf,
		timeout:   db.timeout,
	}
}

// fileStopped returns the reason why the database's file must be opened again, or nil.
func (db *DB) fileStopped() error {
	if file := db.fileEngine(); file != nil {
		return file.Stopped()
	}
	return nil
}

// stopAndWakeReaders ends all writing from outside the committer's goroutine. It also wakes the
// readers that are waiting for records, which the committer does only after a group.
func (db *DB) stopAndWakeReaders(cause error) {
	db.committer.stop(cause)
	db.notifier.Committed(nil, true)
}

// stopWithFile ends all writing if the file must be opened again. Waiting for a commit to fail is not
// enough: after a failed read, moves already fail while their machine is loaded.
func (db *DB) stopWithFile() {
	err := db.fileStopped()
	committing := db.committer.since.Load() > 0 // If that commit has failed, its error is more exact.
	if err != nil && !committing && db.committer.stopped.Load() == nil {
		db.stopAndWakeReaders(err)
	}
}

// stopWhenLost ends all writing when another process has taken over the database.
func (db *DB) stopWhenLost(ctx context.Context, o engine.Owner) {
	select {
	case <-o.Lost():
		db.stopAndWakeReaders(o.Held()) // Held returns the reason.
	case <-ctx.Done():
	}
}
