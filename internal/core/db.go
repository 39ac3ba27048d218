package core

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core/quarantine"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/feature/retention/retainer"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/feature/verification/scrub"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/hooks"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/service/notify"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/processor"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// DB is an open database.
type DB struct {
	Path string
	Opt  config.Options
	Log  *slog.Logger
	Logs *async.Queue // writes to the application's logger

	Above Upcalls
	Doc   savepoint.PublicDoc
	storage
	core
	services
	attachments

	Closed atomic.Bool
}

// storage is the engine, and what Open has found out about it. It does not change afterwards.
type storage struct {
	Eng     engine.Engine
	Notes   notes.Store
	Owner   engine.Owner      // nil if the engine is not an Owner
	Timeout *engineTimeout    // nil if the engine has none
	Erasure *shredding.Engine // same as eng if Options.KeyStore is set; otherwise nil

	File      beside.File // absolute, as the working directory may change
	Dir       string      // for temporary files
	Unmounted []string    // describes what is stored next to a file that is mounted by itself

	Report  engine.OpenReport
	Eras    []engine.Era // the periods in which positions were assigned
	LastPos uint64       // the last position at Open

	Claim   ownership.Owner // marks the data outside the file that belongs to this database
	Outside *sealing.Keys   // keys for the archive and mirrors; nil without encryption
	Sources []Source        // where to find data that the file has lost
}

// core is what loads and writes need.
type core struct {
	Kinds      KindRegister
	Cache      *cache
	Late       lateSums
	Quarantine *quarantine.Set
	Callbacks  *callback.Marks

	Seed        fixedSeed
	lastTxAlone atomic.Bool // the latest DB.Update wrote to only one machine; see guessJoint

	Queue      *queue.Queue[*step] // passes steps from the calling goroutines to the committer
	Committer  committer
	Storing    pace.Mutex      // held during the engine's Commit, SetNote and SwapNote
	Committing context.Context // for Commit; canceled after Shutdown, or a while after its ctx is done
	EndCommits context.CancelFunc
}

// services holds the packages that work beside the core. They cannot see DB, and get the little
// that they need in an Env. If one needs a machine's state, a feature implements an interface for
// it.
type services struct {
	Tasks      *task.Group
	Background context.Context // canceled with the last stage of tasks

	Catalog     *catalog.Catalog
	Maintainer  *maintain.Maintainer
	Retainer    *retainer.Retainer
	Scrub       scrub.Scrub
	Uptime      *scheduler.Uptime
	Projections *projection.Registry
	Outdated    *outdated.Tracker
	Processors  processor.History
	Notifier    notify.Notifier

	Backup  *offsite.Backup
	Mirrors *mirrors.Set // nil if there are none

	Metrics *metrics
	Health  *health.Judge
	Hooks   *hooks.Caller // nil if there are none
}
