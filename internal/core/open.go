package core

import (
	"context"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core/quarantine"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/hooks"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// A database is opened in three steps, between which package assembly adds the engine and the
// services: New, DB.UseEngine and DB.Start.

// New returns a database that has no engine yet. opt must have its defaults.
func New(path string, opt config.Options, above Upcalls, doc savepoint.PublicDoc) *DB {
	db := &DB{Path: path, Options: opt, above: above, Doc: doc}
	db.quarantine = quarantine.New()
	db.File = beside.Locate(atomicfile.Abs(path))
	db.dir = filepath.Dir(db.File.Home())
	db.logs, db.Log = async.NewLog(opt.Logger)
	db.Options.Logger = db.Log // also for the engine
	db.Tasks = task.NewGroup(db.Log)
	db.Background = db.Tasks.Context()
	return db
}

// UseEngine reads what the engine has found on opening, and makes the notes available.
func (db *DB) UseEngine() error {
	db.Callbacks = callback.NewMarks(db.Options.Waiting)
	db.openNotes()
	db.OpenReport = db.Engine.OpenReport()
	db.Metrics = newMetrics()
	db.Metrics.size.Local = db.Options.Engine == nil
	return db.readEras()
}

// openNotes sets db.Notes.
func (db *DB) openNotes() {
	between := notes.BetweenCommits{
		Engine:     db.Engine,
		Commits:    &db.CommitLock,
		MayWait:    db.Callbacks.CheckAlone,
		Checkpoint: db.runningCheckpoint,
	}
	db.Notes = notes.Store{Log: db.Log, Engine: between}
}

// runningCheckpoint returns a function that waits for the file's running checkpoint, or nil.
func (db *DB) runningCheckpoint() (await func()) {
	if file := db.FileEngine(); file != nil {
		return file.RunningCheckpoint()
	}
	return nil
}

// Start starts the cache and the committer. Package assembly must have added its services.
func (db *DB) Start() {
	db.CommitContext, db.EndCommits = context.WithCancel(context.Background())
	db.Timeout = newEngineTimeout(db.Engine)
	db.outdated = outdated.NewTracker(db.Tasks, db.Log)
	db.Health = health.New(db.Options.Health, db.Metrics.start)
	db.Kinds.init(db)
	db.Cache = newCache(db.Options.Cache, db.keepSums)
	if db.Options.DefaultCacheBytes {
		db.Cache.joinPool()
	}
	db.Hooks = hooks.New(db.Options.Hooks, db.Log)
	db.committer.env = db.commitEnv()
	db.committer.began = db.Metrics.start
	var claim *budget.Claim
	if db.Options.DefaultQueueBytes {
		claim = budget.Queue.Claim()
	}
	db.queue = queue.New(db.Options.Queue, db.Options.QueueBytes, claim, db.committer.commitGroup)
}
