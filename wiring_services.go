package savepoint

import (
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/service/retention"
	"github.com/liap-tui/savepoint/internal/service/tails"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// openServices creates the services that Open has not needed earlier.
func (db *DB) openServices() {
	db.openCatalog()
	db.openMaintainer()
	db.openRetainer()
	db.openUptime()
	db.outdated = outdated.NewTracker(db.tasks, db.log)
	db.health = health.New(db.opt.Health, db.metrics.start)
}

// startServices starts the background work of an open database. A new job is started here.
// Shutdown needs no change, because it stops all tasks by their stage.
func (db *DB) startServices() {
	db.logCrash()
	db.tasks.Start(task.Task{Name: "look for unregistered kinds", After: registerWithin, Run: db.warnUnregistered,
		Failure: "the kinds in the database cannot be listed, so the check for machines of unregistered kinds was skipped"})
	if store, ok := db.scrubbed(); ok && db.opt.ScrubEvery > 0 {
		db.tasks.Go("scrub the file", func(ctx context.Context) { db.scrub.Run(ctx, store) })
	}
	if db.opt.VacuumAtOpen > 0 {
		db.tasks.Start(task.Task{Name: "vacuum", Run: db.vacuumAtOpen, Failure: "vacuum at open failed; the file is unchanged"})
	}
	db.resumeRekey()
	file, _ := contract.As[engine.Backuper](db.eng)
	db.backup.Start(file)
	db.serveAdmin()
	if db.owner != nil {
		db.tasks.Go("watch the database's lease", func(ctx context.Context) { db.stopWhenLost(ctx, db.owner) })
	}
	if site := db.backup.Site(); site != nil {
		db.tasks.Go("watch the backup's lease", func(ctx context.Context) { db.stopWhenLost(ctx, site) })
	}
	if l, ok := contract.As[engine.Listener](db.eng); ok {
		db.tasks.Go("listen", func(ctx context.Context) {
			if lost := db.notifier.Listen(ctx, l, db.log.With("path", db.path)); lost != nil {
				db.stopAndWakeReaders(lost)
			}
		})
	} else if db.opt.Shared {
		db.tasks.Go("poll", db.notifier.Poll)
	}
}

// openCatalog creates the database's catalog.
func (db *DB) openCatalog() {
	db.catalog = catalog.New(catalog.Env{
		Engine: db.eng, Notes: db.notes, Commits: &db.storing,
		Writable: db.writable, Closed: db.closed.Load,
		Tasks: db.tasks, Callbacks: db.callbacks, Log: db.log, Now: db.opt.Now,
		ReadOnly: db.opt.ReadOnly, OthersWrite: db.othersWrite(),
	})
}

// addToCatalog gives a kind its catalog.
func (db *DB) addToCatalog(k *kind) {
	k.catalog = db.catalog.Register(catalog.Schema{
		Name: k.name, Stored: k.stored, Number: k.number, Version: k.packed, Final: k.final, FinalAsStored: k.asStored, Upcasts: k.upcasts,
		Phases: k.phases, Labels: k.labels != nil, KeepsEvents: k.strategy.keepsEvents(), Untyped: k.untyped(), IsNew: k.isNew,
	}, cataloged{db, k})
}

// addToTails gives a kind its tails.Keeper, if it needs one.
func (db *DB) addToTails(k *kind) {
	if db.storesTails(k) && !db.opt.ReadOnly {
		k.tails = tails.New(tails.Env{Catalog: db.catalog, Kind: k.catalog, OpenedAt: db.lastPos, Machines: closing{db, k}})
	}
}

// openMaintainer sets db.maintainer.
func (db *DB) openMaintainer() {
	o := &db.opt
	db.maintainer = maintain.New(maintain.Env{
		Catalog: db.catalog, OpenedAt: db.lastPos, Crashed: !db.report.Clean, Repairs: o.RecoverPartial,
		Verify:     !o.NoVerify && !o.ReadOnly,
		CheckCrash: !o.NoRecoverAll && !o.ReadOnly && db.owner == nil, // A database server does not crash together with this process.
	})
}

// openRetainer sets db.retainer.
func (db *DB) openRetainer() {
	env := retention.Env{
		Catalog: db.catalog, Projections: db.projections, Every: db.opt.RetainEvery, Shared: db.opt.Shared,
		Gone: func(err error) bool { return errors.Is(err, ErrNotFound) },

		Purges: max(1, db.opt.Queue/4), DeletesKeys: db.opt.KeyStore != nil || db.opt.KeyStoreURL != "",
		// A purge empties the journal while all writes wait, so do most of that in advance.
		BeforePurges: func(ctx context.Context) {
			if file := db.fileEngine(); file != nil {
				_ = file.Prepare(ctx, false) // The purges report what is wrong with the file.
			}
		},
	}
	if db.opt.VacuumAtPurge {
		env.Vacuum = db.vacuumPurged
	}
	db.retainer = retention.New(env)
}

// openUptime sets db.uptime.
func (db *DB) openUptime() {
	records, _ := contract.As[engine.Querier](db.eng)
	db.uptime = timers.NewUptime(timers.UptimeEnv{
		Records: records, Opened: engine.History{Eras: db.eras, Last: db.lastPos}, Notes: db.notes, Tasks: db.tasks,
		Now: db.opt.Now, Writable: db.writable, ReadOnly: db.opt.ReadOnly, Shared: db.opt.Shared, Crashed: !db.report.Clean,
	})
}

// openProjections sets db.projections.
func (db *DB) openProjections() {
	db.projections = projection.New(projection.Env{
		Notes: db.notes, Tasks: db.tasks, Shared: db.opt.Shared, RetainUnread: db.opt.RetainUnread,
		Position: func(ctx context.Context, name string) (uint64, error) {
			pos, err := db.feedPos(ctx, name)
			if _, foreign := errors.AsType[*HistoryError](err); foreign || notes.IsCorrupt(err) {
				return 0, nil
			}
			return pos, err
		},
		SavePosition: db.saveFeedPos,
		Last: func(ctx context.Context) (uint64, error) {
			reader, err := db.newFeedReader()
			if err != nil {
				return 0, nil // Without a feed, there is nothing to read.
			}
			history, err := reader.engine.History(ctx)
			return history.Last, err
		},
		RollingBack: func() bool { return len(db.rollbacks()) > 0 },
	})
}

// logCrash logs a warning if the previous process did not close the database.
func (db *DB) logCrash() {
	var opened time.Time
	if db.opt.wallClock { // The engine does not use Options.Now.
		opened = db.report.Identity.Left
	}
	db.uptime.LogCrash(db.background, db.path, opened)
}

// vacuumAtOpen runs Vacuum if the free space reaches the threshold in Options.VacuumAtOpen.
func (db *DB) vacuumAtOpen(ctx context.Context) error {
	size, err := db.eng.Size(ctx)
	if err != nil || size.FileFree < minVacuumed || float64(size.FileFree) < db.opt.VacuumAtOpen*float64(size.FileBytes) {
		return nil
	}
	_, err = db.Vacuum(ctx)
	return err
}

// minVacuumed is the minimum free space, in bytes, for which Open starts a vacuum.
const minVacuumed = 4 << 20

// encryptedFile returns the database's file if it is encrypted and was opened for writing, and nil
// otherwise.
func (db *DB) encryptedFile() boltbridge.File {
	if db.opt.Encryption == nil || db.opt.ReadOnly || db.report.ReadOnly != nil {
		return nil
	}
	return db.fileEngine()
}

// resumeRekey requests the full copy that the continuous backup still lacks if an earlier process
// ended soon after Rekey.
func (db *DB) resumeRekey() {
	if file := db.encryptedFile(); file != nil {
		if _, err := db.backup.ReleaseKeys(db.background, db.notes, file); err != nil {
			db.log.Warn("cannot find out whether the continuous backup needs replaced encryption keys: keep them, and call Rekey again", "error", err)
		}
	}
}

// slowness returns how long the engine may take to report its size before it counts as
// unreachable; see health.SizeGauge. A local file gets 10 seconds, because a disk under load can be
// slow. For a database server the result is 0, so that only the gauge's own short timeout applies.
func (db *DB) slowness() time.Duration {
	if db.owner != nil || db.opt.Shared {
		return 0
	}
	return 10 * time.Second
}
