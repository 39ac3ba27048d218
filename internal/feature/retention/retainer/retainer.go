// Package retainer removes the records that are over the limits of a savepoint.RetentionPolicy.
//
// A pass reads all heads, works out which records each machine has to lose, and asks [Machines] to
// compact them, many at a time. A [Clock] tells it how old the records are, and package
// projection which ones have not been read yet. The same pass deletes what has expired under
// Policy.PurgeAfter.
//
// The background passes begin when a kind with a retention policy is registered. The first one
// starts a minute later, or after Options.RetainEvery if that is shorter. If restarts have held up
// the passes, it starts after five seconds.
package retainer

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// A Policy is a savepoint.RetentionPolicy with its defaults filled in.
type Policy struct {
	MaxRecords   int
	Batch        int
	MaxBytes     int64
	MaxAge       time.Duration
	ArchiveAfter time.Duration
	PurgeAfter   time.Duration
}

// hasLimit reports whether any limit is set.
func (p *Policy) hasLimit() bool {
	return p.MaxRecords > 0 || p.MaxBytes > 0 || p.MaxAge > 0 || p.ArchiveAfter > 0 || p.PurgeAfter > 0
}

// grace returns for how long a change of the code or a maintenance record delays a purge.
func (p *Policy) grace() time.Duration { return min(p.PurgeAfter, rollbackGrace) }

// batch returns Batch, or its default.
func (p *Policy) batch() uint64 {
	switch {
	case p.Batch > 0:
		return uint64(p.Batch)
	case p.Batch < 0:
		return 1
	}
	return uint64(min(1000, max(1, p.MaxRecords/10)))
}

// batchAge returns the age at which a machine's oldest record makes a background pass remove all
// that are over MaxAge. It allows for the time until the next pass, which comes after every.
func (p *Policy) batchAge(every time.Duration) time.Duration {
	delay := max(0, min(p.MaxAge/10, 24*time.Hour)-every)
	return p.MaxAge + min(delay, math.MaxInt64-p.MaxAge)
}

// overMaxRecords reports whether a log with that many records exceeds MaxRecords by a full batch.
func (p *Policy) overMaxRecords(records uint64) bool {
	return p.MaxRecords > 0 && records >= uint64(p.MaxRecords)+p.batch()
}

// overMaxBytes reports whether a log of that size exceeds MaxBytes by more than a quarter.
func (p *Policy) overMaxBytes(size uint64) bool {
	return p.MaxBytes > 0 && size > uint64(p.MaxBytes)/4*5
}

// Env is what a Retainer needs from its database.
type Env struct {
	Catalog     *catalog.Catalog // also provides the engine, the notes, the tasks and the log
	Projections *projection.Registry
	Every       time.Duration    // the pause between background passes; there are none unless it is positive
	Shared      bool             // other processes make passes too
	Gone        func(error) bool // reports whether an error means that a machine does not exist

	// These are for Policy.PurgeAfter.
	Purges       int                   // how many purges may be queued at a time
	DeletesKeys  bool                  // a purge may make a machine unreadable before it removes it
	BeforePurges func(context.Context) // is called before each batch
}

// Machines provides the operations that need the states or the locks of a kind's machines.
type Machines interface {
	Expirer
	// Head reads a machine's stored head.
	Head(ctx context.Context, id string) (record.Head, error)
	// Plan verifies the new start of a machine's log, and archives the records before it. The plan
	// may cover only the first of the requested records. It is nil if there is nothing to remove.
	// What the compaction removes is added to rep.
	Plan(ctx context.Context, r Request, rep *report.Compact) (*Compaction, error)
	// MayMigrate reports whether Migrate can be called without losing data.
	MayMigrate() bool
	// Migrate migrates a machine to the kind's version.
	Migrate(ctx context.Context, id string) error
}

// A Request names the records that a machine has to lose.
type Request struct {
	ID      string
	Number  uint64 // the engine's number for the machine, which a purge changes
	To      uint64 // the last record to remove
	Expired bool   // the records are too old to be kept for a rollback
}

// A Compaction is the result of Machines.Plan.
type Compaction struct {
	To, Bytes uint64 // the last record that it removes, and the size of all
	// Push queues the write, and reports whether there is one to wait for.
	Push func(context.Context) (queued bool, err error)
	Wait func(context.Context) error
}

// A Retainer applies the policies of one database.
type Retainer struct {
	env     Env
	catalog *catalog.Catalog
	ages    *Clock
	passing callback.Lock // held by the pass that is under way
	turn    chan struct{} // full during a background pass or a Hold

	lastFailed bool // the latest pass has failed; guarded by passing

	mu      sync.Mutex // guards the fields below
	kinds   []*kind    // those to which a limit applies, sorted by stored name
	stats   report.RetentionStats
	spared  map[string]time.Time // when Spare was called, by key
	failing string               // see Failing
}

type kind struct {
	*catalog.Kind
	policy   Policy
	machines Machines
	expiry   expiryState

	firstPass time.Time // of this process; only the running pass uses it
}

// finished reports whether a machine is deleted, or its stored phase is final.
func (k *kind) finished(h *record.Head) bool { return h.Deleted || k.Final[h.Phase] }

// New returns a Retainer without kinds.
func New(env Env) *Retainer {
	return &Retainer{env: env, catalog: env.Catalog, ages: newClock(), turn: make(chan struct{}, 1), spared: map[string]time.Time{}}
}

// Register adds a kind. The first one that has a limit starts the background work.
func (r *Retainer) Register(c *catalog.Kind, policy Policy, machines Machines) {
	if !policy.hasLimit() {
		return
	}
	if !c.KeepsEvents {
		policy = Policy{PurgeAfter: policy.PurgeAfter}
	}
	if policy.hasLimit() {
		r.mu.Lock()
		r.kinds = append(r.kinds, &kind{Kind: c, policy: policy, machines: machines})
		slices.SortFunc(r.kinds, func(a, b *kind) int { return strings.Compare(a.Stored, b.Stored) })
		r.mu.Unlock()
	}
	if !r.catalog.ReadOnly {
		r.catalog.Tasks.Start(task.Task{Name: "retain", Run: r.inBackground})
	}
}

func (r *Retainer) limitedKinds() []*kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.kinds)
}

func (r *Retainer) logOf(k *kind, id string) machinelog.Log {
	return machinelog.Log{Source: r.catalog.Engine, Key: record.MachineKey(k.Stored, id)}
}

// agesEnv returns the storage of r.ages.
func (r *Retainer) agesEnv() clockEnv {
	return clockEnv{Notes: r.catalog.Notes, Shared: r.env.Shared, Limits: r.ageLimits}
}

// ageLimits returns the ages that passes compare records with.
func (r *Retainer) ageLimits() (limits []time.Duration) {
	for _, k := range r.limitedKinds() {
		for _, limit := range []time.Duration{k.policy.MaxAge, k.policy.ArchiveAfter} {
			if limit > 0 {
				limits = append(limits, limit, withGrace(limit))
			}
		}
		if k.policy.MaxAge > 0 {
			limits = append(limits, k.policy.batchAge(r.env.Every))
		}
		if k.policy.PurgeAfter > 0 {
			limits = append(limits, k.policy.PurgeAfter, k.policy.grace())
		}
	}
	return limits
}

// Retain makes a pass over all machines, without pauses.
func (r *Retainer) Retain(ctx context.Context) (*report.Retain, error) { return r.retain(ctx, false) }

// retain runs one retention pass. If gentle is set, as it is in the background, the pass sleeps
// between pieces of work, and continues where an interrupted pass has stopped.
func (r *Retainer) retain(ctx context.Context, gentle bool) (*report.Retain, error) {
	if err := r.passing.Acquire(ctx, r.catalog.Callbacks, callback.Call); err != nil {
		return nil, fmt.Errorf("wait for another retention pass: %w", err)
	}
	defer r.passing.Release()
	if err := r.catalog.Writable(); err != nil {
		return nil, err
	}
	if err := r.ages.Load(ctx, r.agesEnv()); err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.stats.Running = true
	r.mu.Unlock()
	p := &pass{Retainer: r, ctx: ctx, gentle: gentle, rep: &report.Retain{}}
	start := time.Now()
	err := r.catalog.Callbacks.Run(p.run)
	p.updateFailing(err)
	p.rep.Took = time.Since(start)
	r.mu.Lock()
	r.stats.Running = false
	r.stats.Passes++
	r.mu.Unlock()
	return p.rep, err
}

// sparedFor is how long Spare exempts a machine.
const sparedFor = 24 * time.Hour

// Spare exempts a machine from retention for the duration sparedFor, so that records that Unarchive
// has just restored are not removed again at once.
func (r *Retainer) Spare(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, at := range r.spared {
		if time.Since(at) > sparedFor {
			delete(r.spared, k)
		}
	}
	r.spared[key] = time.Now()
}

// IsSpared reports whether a machine is currently exempt from retention; see Spare.
func (r *Retainer) IsSpared(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.spared[key]
	return ok && time.Since(at) <= sparedFor
}

// Stats returns a copy of the retention statistics.
func (r *Retainer) Stats() report.RetentionStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stats
}
