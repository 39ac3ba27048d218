// Package maintain visits the machines of a database in the background, to find problems before a
// player does.
//
// Every job is a [Pass] with a visitor: the verification, the check after a crash, the correction
// of phases after a rollback, the check for stale heads, and package retainer. The package chooses
// the machines and sets the pace. It never sees a state; for that it calls [Machines].
//
// # The verification
//
// The verification runs in passes, which use at most 2% of one processor. It does not run on a
// read-only file. The first pass starts a minute after the first Register, and another one runs
// every hour. Each pass covers the machines written since the previous pass, and the first one also
// covers the unfinished machines of a kind with Kind.Final. In addition, a sweep covers all
// machines, 4,000 in each pass:
//
//   - With Kind.Recorded, a sweep starts once a week, and continues after a restart. Only the sweep
//     reads entire logs; the rest of a pass starts at the snapshot before the new records. A sweep
//     also starts after Open if the kind's version or the type of its state has changed, or if the
//     verification has met a fault or an event that is not recorded.
//   - Otherwise, a sweep starts after each Open, because Apply may have changed. In a kind of 1,000
//     machines or more, it starts where the previous process has stopped.
//
// For each machine, the verification covers only as much history as the latest 16 MiB of snapshots
// span.
//
// # The check for stale heads
//
// Five seconds after Register, this check compares a sample of heads with their states. It then
// does the same for all finished machines whose heads lists trust although an older version wrote
// them, with a quarter of one processor. If there are 1,000 or more, it does that once per version,
// and continues after a restart. Unless the kind has FinalAsStored, it migrates the machines that a
// migration reopens, except in a tool or while a rollback is pending. It starts again after a
// rollback. It does not run on a read-only file.
//
// # The check after a crash
//
// Register starts this check if the file was not closed cleanly. In a kind with 1,000 machines or
// more, the check starts with the unfinished machines and the most recently written ones. It then
// checks 4,000 of the others per hour, and resumes after a restart. With Options.RecoverPartial
// there is no hourly limit, but the check uses only 2% of one processor.
//
// The check does not run if the engine is an engine.Owner, because the storage of such an engine
// does not crash when this process does.
package maintain

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

const (
	firstPass = time.Minute // the delay of a job's first slow pass, so that it does not compete with the start
	passEvery = time.Hour   // from the end of a pass to the next one
)

// Env is what a Maintainer needs from its database.
type Env struct {
	Catalog  *catalog.Catalog // also provides the engine, the tasks and the log
	OpenedAt uint64           // the last position when the database was opened

	Verify     bool // run the verification, and sample for stale heads
	CheckCrash bool // run the check after a crash
	Crashed    bool // the database was not closed cleanly
	Repairs    bool // Machines.Rebuild repairs a corrupt machine
}

// Machines provides the operations that need the states of a kind's machines. None of them loads a
// machine into the cache, except to write to it.
type Machines interface {
	// Recorded reports whether the kind records its states, so that they do not depend on the release.
	Recorded() bool
	// Release returns the kind's release in this process.
	Release() Release
	// Verify replays a machine, and compares the result with what is stored. It covers the records
	// after a position, or the entire log if that is 0. It calls pause between pieces of work, and
	// reports what it finds to the [Findings]. An error means that the pass cannot continue.
	//
	// It returns repeat if the next process should verify the machine again, because it has a fault,
	// or because its replay needs Apply.
	Verify(ctx context.Context, id string, after uint64, pause func() error) (repeat bool, err error)
	// Rebuild rebuilds the latest states of machines, and returns how many it could not rebuild.
	Rebuild(ctx context.Context, ids []string) (failed int, err error)

	// MayBeStale reports whether the kind's functions might now return another phase or other
	// labels than a head contains.
	MayBeStale(h *heads.Stored) bool
	// CheckHead compares a machine's head with its state, and tells the catalog the result. It
	// returns a description of the difference, or "" if there is none or the machine cannot be
	// rebuilt. It migrates a machine that a migration reopens, and reports a difference only if that
	// fails. An error means that the pass cannot continue.
	CheckHead(ctx context.Context, id string) (problem string, err error)

	// RolledBack reports whether a newer version may have stored the phase in a head.
	RolledBack(h *heads.Stored) bool
	// Correct stores the phase that the current version computes for a machine.
	Correct(ctx context.Context, id string) error
}

// A Maintainer runs the jobs of one database.
type Maintainer struct {
	Findings
	env Env

	mu    sync.Mutex
	kinds []*Kind // sorted by name
}

// A Kind is a kind whose machines are maintained.
type Kind struct {
	*catalog.Kind
	of       *Maintainer
	machines Machines
	recheck  atomic.Bool // the running checkFinished is out of date; see RepeatFinishedCheck

	// Only the verification's task uses these.
	verified cursor
	swept    int64 // when this process last began a weekly sweep, in Unix seconds
	begun    bool  // this process has verified the machines in play
}

// New returns a Maintainer without kinds.
func New(env Env) *Maintainer { return &Maintainer{Findings: Findings{log: env.Catalog.Log}, env: env} }

// Register adds a kind. Call [Kind.Start] when the kind is ready for use.
func (m *Maintainer) Register(c *catalog.Kind, machines Machines) *Kind {
	k := &Kind{Kind: c, of: m, machines: machines}
	k.verified = cursor{kind: c, sweep: catalog.VerifySweep, evenIfSmall: machines.Recorded()}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kinds = append(m.kinds, k)
	slices.SortFunc(m.kinds, func(a, b *Kind) int { return strings.Compare(a.Name, b.Name) })
	return k
}

func (m *Maintainer) all() []*Kind {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.kinds)
}

// Start starts the background jobs that the kind needs.
func (k *Kind) Start() {
	env := &k.of.env
	tasks := env.Catalog.Tasks
	if env.Verify {
		tasks.Start(task.Task{Name: "verify", Stage: task.BeforeWrites, After: firstPass, Every: passEvery, Run: k.of.verify,
			Failure: "background verification did not finish: some machines were not replayed and compared with their stored states; the check will be retried"})
	}
	k.startHeadCheck()
	if env.CheckCrash && (env.Crashed || !k.IsNew) {
		tasks.Start(task.Task{Name: "rebuild the machines of " + k.Name, Run: k.checkAfterCrash,
			Failure: "the check for corrupt machines after an unclean close stopped early; no data is lost, but some machines are unchecked: call DB.RecoverAll to check them all"})
	}
}

// headsMayBeStale reports whether another process, which may have had other functions for them,
// can have stored phases or labels.
func (k *Kind) headsMayBeStale() bool { return !k.IsNew && (k.Phases || k.Labels) }

// recent returns the position after which records count as written shortly before the start.
func (k *Kind) recent() uint64 { return k.of.env.Catalog.RecentFrom(k.of.env.OpenedAt) }
