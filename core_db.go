package savepoint

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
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
	"github.com/liap-tui/savepoint/internal/storage/erasure"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// storage is the engine, and what Open has found out about it. It does not change afterwards.
type storage struct {
	eng     engine.Engine
	notes   notes.Store
	owner   engine.Owner    // nil if the engine is not an Owner
	timeout *engineTimeout  // nil if the engine has none
	erasure *erasure.Engine // same as eng if Options.KeyStore is set; otherwise nil

	file      beside.File // absolute, as the working directory may change
	dir       string      // for temporary files
	unmounted []string    // describes what is stored next to a file that is mounted by itself

	report  OpenReport
	eras    []engine.Era // the periods in which positions were assigned
	lastPos uint64       // the last position at Open

	claim   ownership.Owner // marks the data outside the file that belongs to this database
	outside *sealing.Keys   // keys for the archive and mirrors; nil without encryption
	sources []source        // where to find data that the file has lost
}

// core is what loads and writes need.
type core struct {
	kinds      kindRegister
	cache      *cache
	late       lateSums
	quarantine quarantine
	callbacks  *callback.Marks

	seed        fixedSeed
	lastTxAlone atomic.Bool // the latest DB.Update wrote to only one machine; see guessJoint
	imported    sync.Once   // records the first import since Open

	queue      *queue.Queue[*step] // passes steps from the calling goroutines to the committer
	committer  committer
	storing    pace.Mutex      // held during the engine's Commit, SetNote and SwapNote
	committing context.Context // for Commit; canceled after Shutdown, or a while after its ctx is done
	endCommits context.CancelFunc
}

// services holds the packages that work beside the core. They cannot see DB, and get the little
// that they need in an Env. If one needs a machine's state, a feature implements an interface for
// it.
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

// orDefault sets a field to value if the field is zero.
func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
