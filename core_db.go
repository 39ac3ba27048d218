package savepoint

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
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
	"github.com/liap-tui/savepoint/internal/service/kindnote"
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

// kindRegister holds the registered kinds, and maintains a note in the file that describes each
// kind.
type kindRegister struct {
	warm map[string]*kind // warmStart.kinds, without those that are registered; guarded by registering

	eng      engine.Engine
	notes    notes.Store
	log      *slog.Logger
	catalog  *catalog.Catalog
	readOnly bool // notes are read and compared, but not written
	shared   bool // other processes also register kinds, so notes are stored immediately

	accepted kindnote.Acceptance
	probe    map[string][]byte // not nil during bridge.DB.Probe, whose notes it holds

	leaveRollbacks bool // see bridge.DB.LeaveRollbacks
	resumed        bool // see bridge.DB.SuccessorFailed

	registering callback.Lock // held by Register; guards the notes
	unnoted     kindnote.Pending

	unregistered atomic.Pointer[[]string] // kinds that only the file has; set a while after Open
	rejected     sync.Map                 // a kind's name to the Problems of its latest KindError

	mu     sync.Mutex // guards the maps
	byName map[string]*registered
	byKey  map[string]*kind // by the name in the keys of their machines
}

// registered is a kind and its Store.
type registered struct {
	kind  *kind
	store any // *Store[S]
}

// find returns the registered kind of a name, or nil.
func (r *kindRegister) find(name string) *kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	return nil
}

// storeOf returns the *Store[S] of a registered kind, or nil.
func (r *kindRegister) storeOf(name string) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.store
	}
	return nil
}

// any returns the kind with the given name or stored name. For an unregistered kind, it returns a
// stub without cached machines or functions, whose records can be read but whose states cannot be
// rebuilt.
func (r *kindRegister) any(name string) *kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.byName[name]; known != nil {
		return known.kind
	}
	if k := r.byKey[name]; k != nil {
		return k
	}
	return &kind{kindNames: kindNames{name: name, stored: name}, migrations: new(migrations), machines: noMachines,
		catalog: r.catalog.Unregistered(name)}
}

// noMachines is the empty machine table that all unregistered kinds share.
var noMachines = new(machineTable)

// has reports whether a stored name belongs to a registered kind.
func (r *kindRegister) has(stored string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byKey[stored] != nil
}

// machineOf splits an engine key into the kind's name and the machine's ID. For a registered kind
// that was renamed, it returns the current name rather than the one in the key.
func (r *kindRegister) machineOf(key string) (kind, id string, ok bool) {
	kind, id, ok = splitKey(key)
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := r.byKey[kind]; k != nil {
		kind = k.name
	}
	return kind, id, ok
}

// named returns the registered kinds with the given names, or all of them if names is empty. An
// unregistered name is an error.
func (r *kindRegister) named(names []string) (out []*kind, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		known := r.byName[name]
		if known == nil {
			return nil, fmt.Errorf("savepoint: kind %q is not registered", name)
		}
		out = append(out, known.kind)
	}
	if len(names) == 0 {
		for _, known := range r.byName {
			out = append(out, known.kind)
		}
	}
	return out, nil
}

// kindNames returns the names of all kinds that are registered or have machines.
func (db *DB) kindNames(ctx context.Context) ([]string, error) {
	known, err := db.kinds.named(nil)
	if err != nil {
		return nil, err
	}
	counts, err := db.eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	unknown := func(c engine.Count) bool {
		return !slices.ContainsFunc(known, func(k *kind) bool { return k.number == c.Kind })
	}
	var names []string
	if db.opt.ReadOnly || slices.ContainsFunc(counts, unknown) { // A scan is costly under heavy writes, but a read-only database may have guessed its numbers.
		if names, err = db.kinds.stored(ctx); err != nil {
			return nil, err
		}
	}
	for _, k := range known {
		names = slices.DeleteFunc(names, func(name string) bool { return name == k.stored })
		names = append(names, k.name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// stored returns the names of the kinds that have machines in the file. It scans for one machine of
// each kind, and stops once it has as many kinds as the engine's counts list. That avoids a final
// scan past the last kind, which can be slow: to be sure that there is no further key, the engine
// may check all machines.
func (r *kindRegister) stored(ctx context.Context) (names []string, err error) {
	counts, err := r.eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	counted := map[uint32]bool{}
	for _, c := range counts {
		counted[c.Kind] = true
	}
	hasCorruptHeads := counted[0] // Their kind is unknown, so the counts may lack a kind.
	var after string
	for hasCorruptHeads || len(names) < len(counted) {
		found := false
		err := r.eng.Scan(ctx, "", after, 1, func(key string, _ engine.Head) error {
			kind, _, ok := splitKey(key)
			found = true
			after = key
			if ok {
				names = append(names, kind)
				after = keyOf(kind, strings.Repeat("\xff", maxID)) // No ID is greater.
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if !found {
			break
		}
	}
	return names, nil
}

// orDefault sets a field to value if the field is zero.
func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
