package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// commitEnv returns the functions through which the committer uses the database.
func (db *DB) commitEnv() commitEnv {
	commit := func(steps []engine.Step, results []engine.Result) error {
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
	site := db.Backup.Site()
	if site != nil && db.Options.Backup.Strict {
		local := commit
		commit = func(steps []engine.Step, results []engine.Result) error {
			return site.CommitStrictly(db.CommitContext, func() error { return local(steps, results) })
		}
	}
	return commitEnv{
		commit: db.Uptime.Watch(commit),
		stopped: func(cause error) {
			db.Uptime.Block()
			advice := "reopen the database"
			if site != nil && errors.Is(cause, engine.ErrLost) {
				advice = "stop this server, and keep its file, which may contain moves that the backup lacks"
			}
			db.Log.Error("writing has stopped: "+advice, "path", db.Path, "error", cause)
			db.Hooks.Stopped(cause)
		},
		committed: db.Metrics.group,
		stored: func(s *step, result *engine.Result) {
			db.Metrics.stored(s, result)
			db.reportStored(s)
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

// fileStopped returns the reason why the database's file must be opened again, or nil.
func (db *DB) fileStopped() error {
	if file := db.FileEngine(); file != nil {
		return file.Stopped()
	}
	return nil
}

// Stopped returns the reason why the database has stopped writing, or nil.
func (db *DB) Stopped() error {
	if cause := db.committer.stopped.Load(); cause != nil {
		return *cause
	}
	return nil
}

// CommitRunning reports whether the engine is storing a group.
func (db *DB) CommitRunning() bool { return db.committer.since.Load() != 0 }

// StopAndWakeReaders ends all writing from outside the committer's goroutine. It also wakes the
// readers that are waiting for records, which the committer does only after a group.
func (db *DB) StopAndWakeReaders(cause error) {
	db.committer.stop(cause)
	db.Notifier.Committed(nil, true)
}

// stopWithFile ends all writing if the file must be opened again. Waiting for a commit to fail is not
// enough: after a failed read, moves already fail while their machine is loaded.
func (db *DB) stopWithFile() {
	err := db.fileStopped()
	committing := db.committer.since.Load() > 0 // If that commit has failed, its error is more exact.
	if err != nil && !committing && db.committer.stopped.Load() == nil {
		db.StopAndWakeReaders(err)
	}
}
