package assembly

import (
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/erasure"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/registration"
	"github.com/liap-tui/savepoint/internal/feature/retention/retainer"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// openServices creates the services that Open has not needed earlier.
func openServices(db *core.DB) {
	openCatalog(db)
	openMaintainer(db)
	openRetainer(db)
	openUptime(db)
}

// startServices starts the background work of an open database. A new job is started here.
// Shutdown needs no change, because it stops all tasks by their stage.
func startServices(db *core.DB) {
	logCrash(db)
	db.Tasks.Start(task.Task{Name: "look for unregistered kinds", After: registerWithin, Run: func(ctx context.Context) error { return registration.WarnUnregistered(ctx, db) },
		Failure: "the kinds in the database cannot be listed, so the check for machines of unregistered kinds was skipped"})
	if store, ok := verification.Scrubbed(db); ok && db.Opt.ScrubEvery > 0 {
		db.Tasks.Go("scrub the file", func(ctx context.Context) { db.Scrub.Run(ctx, store) })
	}
	if db.Opt.VacuumAtOpen > 0 {
		db.Tasks.Start(task.Task{Name: "vacuum", Run: func(ctx context.Context) error { return vacuumAtOpen(ctx, db) }, Failure: "vacuum at open failed; the file is unchanged"})
	}
	resumeRekey(db)
	file, _ := contract.As[engine.Backuper](db.Eng)
	db.Backup.Start(file)
	serveAdmin(db)
	if db.Owner != nil {
		db.Tasks.Go("watch the database's lease", func(ctx context.Context) { stopWhenLost(ctx, db, db.Owner) })
	}
	if site := db.Backup.Site(); site != nil {
		db.Tasks.Go("watch the backup's lease", func(ctx context.Context) { stopWhenLost(ctx, db, site) })
	}
	if l, ok := contract.As[engine.Listener](db.Eng); ok {
		db.Tasks.Go("listen", func(ctx context.Context) {
			if lost := db.Notifier.Listen(ctx, l, db.Log.With("path", db.Path)); lost != nil {
				db.StopAndWakeReaders(lost)
			}
		})
	} else if db.Opt.Shared {
		db.Tasks.Go("poll", db.Notifier.Poll)
	}
}

// registerWithin is how soon after Open the application is expected to register its kinds.
const registerWithin = time.Minute

// openCatalog creates the database's catalog.
func openCatalog(db *core.DB) {
	db.Catalog = catalog.New(catalog.Env{
		Engine: db.Eng, Notes: db.Notes, Commits: &db.Storing,
		Writable: db.Writable, Closed: db.Closed.Load,
		Tasks: db.Tasks, Callbacks: db.Callbacks, Log: db.Log, Now: db.Opt.Now,
		ReadOnly: db.Opt.ReadOnly, OthersWrite: feed.OthersWrite(db),
	})
}

// addToCatalog gives a kind its catalog.
func addToCatalog(db *core.DB, k *core.Kind) {
	k.Catalog = db.Catalog.Register(catalog.Schema{
		Name: k.Name, Stored: k.Stored, Number: k.Number, Version: k.Packed, Final: k.Final, FinalAsStored: k.AsStored, Upcasts: k.Upcasts,
		Phases: k.Phases, Labels: k.Labels != nil, KeepsEvents: savepoint.KeepsEvents(k.Strategy), Untyped: k.Untyped(), IsNew: k.IsNew,
	}, feed.Cataloged{DB: db, Kind: k})
}

// addToTails gives a kind its tails.Keeper, if it needs one.
func addToTails(db *core.DB, k *core.Kind) {
	if db.StoresTails(k) && !db.Opt.ReadOnly {
		k.Tails = tails.New(tails.Env{Catalog: db.Catalog, Kind: k.Catalog, OpenedAt: db.LastPos, Machines: closing.Closing{DB: db, Kind: k}})
	}
}

// openMaintainer sets db.maintainer.
func openMaintainer(db *core.DB) {
	o := &db.Opt
	db.Maintainer = maintain.New(maintain.Env{
		Catalog: db.Catalog, OpenedAt: db.LastPos, Crashed: !db.Report.Clean, Repairs: o.RecoverPartial,
		Verify:     !o.NoVerify && !o.ReadOnly,
		CheckCrash: !o.NoRecoverAll && !o.ReadOnly && db.Owner == nil, // A database server does not crash together with this process.
	})
}

// openRetainer sets db.retainer.
func openRetainer(db *core.DB) {
	env := retainer.Env{
		Catalog: db.Catalog, Projections: db.Projections, Every: db.Opt.RetainEvery, Shared: db.Opt.Shared,
		Gone: func(err error) bool { return errors.Is(err, savepoint.ErrNotFound) },

		Purges: max(1, db.Opt.Queue/4), DeletesKeys: db.Opt.KeyStore != nil || db.Opt.KeyStoreURL != "",
		// A purge empties the journal while all writes wait, so do most of that in advance.
		BeforePurges: func(ctx context.Context) {
			if file := db.FileEngine(); file != nil {
				_ = file.Prepare(ctx, false) // The purges report what is wrong with the file.
			}
		},
	}
	if db.Opt.VacuumAtPurge {
		env.Vacuum = func(ctx context.Context) error { return erasure.VacuumPurged(ctx, db) }
	}
	db.Retainer = retainer.New(env)
}

// openUptime sets db.uptime.
func openUptime(db *core.DB) {
	records, _ := contract.As[engine.Querier](db.Eng)
	db.Uptime = scheduler.NewUptime(scheduler.UptimeEnv{
		Records: records, Opened: engine.History{Eras: db.Eras, Last: db.LastPos}, Notes: db.Notes, Tasks: db.Tasks,
		Now: db.Opt.Now, Writable: db.Writable, ReadOnly: db.Opt.ReadOnly, Shared: db.Opt.Shared, Crashed: !db.Report.Clean,
	})
}

// openProjections sets db.projections.
func openProjections(db *core.DB) {
	db.Projections = projection.New(projection.Env{
		Notes: db.Notes, Tasks: db.Tasks, Shared: db.Opt.Shared, RetainUnread: db.Opt.RetainUnread,
		Position: func(ctx context.Context, name string) (uint64, error) {
			pos, err := feed.StoredPos(ctx, db, name)
			if _, foreign := errors.AsType[*savepoint.HistoryError](err); foreign || notes.IsCorrupt(err) {
				return 0, nil
			}
			return pos, err
		},
		SavePosition: func(ctx context.Context, name string, pos uint64, store func(ctx context.Context, position []byte) error) error {
			return feed.SavePosWith(ctx, db, name, pos, store)
		},
		Last: func(ctx context.Context) (uint64, error) {
			reader, err := feed.NewFeedReader(db)
			if err != nil {
				return 0, nil // Without a feed, there is nothing to read.
			}
			history, err := reader.Engine.History(ctx)
			return history.Last, err
		},
		RollingBack: func() bool { return migration.RollingBack(db) },
	})
}

// logCrash logs a warning if the previous process did not close the database.
func logCrash(db *core.DB) {
	var opened time.Time
	if db.Opt.WallClock { // The engine does not use Options.Now.
		opened = db.Report.Identity.Left
	}
	db.Uptime.LogCrash(db.Background, db.Path, opened)
}

// vacuumAtOpen runs Vacuum if the free space reaches the threshold in Options.VacuumAtOpen.
func vacuumAtOpen(ctx context.Context, db *core.DB) error {
	size, err := db.Eng.Size(ctx)
	if err != nil || size.FileFree < minVacuumed || float64(size.FileFree) < db.Opt.VacuumAtOpen*float64(size.FileBytes) {
		return nil
	}
	_, err = db.Vacuum(ctx)
	return err
}

// minVacuumed is the minimum free space, in bytes, for which Open starts a vacuum.
const minVacuumed = 4 << 20

// encryptedFile returns the database's file if it is encrypted and was opened for writing, and nil
// otherwise.
func encryptedFile(db *core.DB) boltbridge.File {
	if db.Opt.Encryption == nil || db.Opt.ReadOnly || db.Report.ReadOnly != nil {
		return nil
	}
	return db.FileEngine()
}

// resumeRekey requests the full copy that the continuous backup still lacks if an earlier process
// ended soon after Rekey.
func resumeRekey(db *core.DB) {
	if file := encryptedFile(db); file != nil {
		if _, err := db.Backup.ReleaseKeys(db.Background, db.Notes, file); err != nil {
			db.Log.Warn("cannot find out whether the continuous backup needs replaced encryption keys: keep them, and call Rekey again", "error", err)
		}
	}
}

// stopWhenLost ends all writing when another process has taken over the database.
func stopWhenLost(ctx context.Context, db *core.DB, o engine.Owner) {
	select {
	case <-o.Lost():
		db.StopAndWakeReaders(o.Held()) // Held returns the reason.
	case <-ctx.Done():
	}
}
