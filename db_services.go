package savepoint

import (
	"context"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/service/notify"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/processor"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/service/retention"
	"github.com/liap-tui/savepoint/internal/service/scrub"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// services holds everything that works beside the core. Whatever has its own goroutine, note or
// index is a package that cannot see DB, and gets the little that it needs in an Env. If it needs
// a machine's state, the root implements an interface for it, in the file of that subject.
type services struct {
	tasks      *task.Group
	background context.Context // canceled with the last stage of tasks

	catalog     *catalog.Catalog
	maintainer  *maintain.Maintainer
	retainer    *retention.Retainer
	scrub       scrub.Scrub
	uptime      *timers.Uptime
	projections *projection.Registry
	outdated    *outdated.Tracker
	processors  processor.History
	notifier    notify.Notifier

	backup  *offsite.Backup
	mirrors *mirrors.Set // nil if there are none

	metrics *metrics
	health  *health.Judge
	hooks   *hooks        // nil if there are none
	admin   *admin.Server // nil if there is none
}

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
		db.tasks.Go("watch the store's lease", func(ctx context.Context) { db.stopWhenLost(ctx, db.owner) })
	}
	if site := db.backup.Site(); site != nil {
		db.tasks.Go("watch the backup's lease", func(ctx context.Context) { db.stopWhenLost(ctx, site) })
	}
	if l, ok := contract.As[engine.Listener](db.eng); ok {
		db.tasks.Go("listen", func(ctx context.Context) {
			if lost := db.notifier.Listen(ctx, l, db.log.With("path", db.path)); lost != nil {
				db.committer.stop(lost)
				db.notifier.Committed(nil, true)
			}
		})
	} else if db.opt.Shared {
		db.tasks.Go("poll", db.notifier.Poll)
	}
}
