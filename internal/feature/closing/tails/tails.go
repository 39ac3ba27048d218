// Package tails makes sure that no machine has a tail when the database closes. A tail is the
// records after a machine's latest snapshot. The next release would have to replay them, so a changed
// rule would change the machine.
//
// The core stores the tails of the machines in its cache itself. A [Keeper] finds the machines that
// have left the cache, and the ones that earlier runs wrote.
package tails

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

var (
	maxEvicted  = threshold.New("tails.maxEvicted", 1<<16, 1)  // IDs that a Keeper remembers; it finds any others by their heads
	manyEvicted = threshold.New("tails.manyEvicted", 1<<12, 1) // this many are stored without waiting for the close
	batch       = threshold.New("tails.batch", 256, 1)         // machines that share a wait for the disk
)

const (
	firstRun = time.Minute // the delay of the background work, so that it does not compete with the start
	runEvery = time.Hour
)

// Has reports whether loading a machine with the head h at seq may replay events.
func Has(h *record.Head, seq uint64) bool {
	return h.Snapshot < seq && !h.Deleted && !h.HandedBack && !h.Recorded
}

// A Verdict says whether this release may store the snapshot that ends a tail.
type Verdict uint8

const (
	// Exempt means that there is no tail, or that no restart would get it a snapshot.
	Exempt Verdict = iota
	// Foreign means that another release has to store the snapshot, because this one computes
	// another state than the players saw, or may do so.
	Foreign
	// Busy means that a redaction holds the machine, so a later Flush has to store the snapshot.
	Busy
	// Unconfirmed means that nothing stored confirms the replay, but the rules are the same.
	Unconfirmed
	// Confirmed means that the replay gives the state that the players saw.
	Confirmed
)

// Stores reports whether the machine gets its snapshot.
func (v Verdict) Stores() bool { return v >= Unconfirmed }

// Machines provides the operations that need the states of a kind's machines.
type Machines interface {
	// Writes reports whether this release may store snapshots yet.
	Writes() bool
	// MayStore reports whether a head, which may be unreadable, can have a tail that is not exempt.
	MayStore(h *heads.Stored) bool
	// OwnMove reports whether this run has written the record at a position.
	OwnMove(pos uint64) bool
	// OtherRules reports whether a version declares other rules than this release has.
	OtherRules(version uint64) bool
	// Judge returns a verdict for each machine. It continues after an error, and returns the first.
	Judge(ctx context.Context, ids []string) ([]Verdict, error)
	// Store is like Judge, and also stores the snapshots that the verdicts allow.
	Store(ctx context.Context, ids []string) ([]Verdict, error)
}

// Env is what a Keeper needs from its database.
type Env struct {
	Catalog  *catalog.Catalog // also provides the engine, the notes, the tasks and the log
	Kind     *catalog.Kind
	OpenedAt uint64 // the last position when the database was opened
	Machines Machines
}

// A Keeper finds the tails of one kind that are not in the cache. It is safe for concurrent use.
type Keeper struct {
	env Env

	mu        sync.Mutex
	evicted   map[string]int // by ID, the value of added at its latest eviction
	added     int            // counts the calls of Add
	forgotten int            // counts the IDs for which evicted had no room
	found     int            // the value of forgotten when the latest complete search for them began
	covered   bool           // the tails of earlier runs are stored
	waiting   bool           // except for one that is Foreign or Busy
	surveyed  bool           // the tails of other rules have been reported, or need not be
}

// New returns a Keeper. Call [Keeper.Start] when the kind is ready for use.
func New(env Env) *Keeper {
	return &Keeper{env: env, evicted: map[string]int{}, covered: env.Kind.IsNew, surveyed: env.Kind.IsNew || env.Machines.Writes()}
}

// Start starts the background work, which keeps the work at the close short.
func (k *Keeper) Start() {
	tasks := k.env.Catalog.Tasks
	rest := func(ctx context.Context, began time.Time) error { return tasks.Rest(ctx, task.Steady, began) }
	if !k.surveyed {
		tasks.Start(task.Task{Name: "count the missing snapshots", Owner: k, Stage: task.BeforeWrites,
			Run: func(ctx context.Context) error { return k.survey(ctx, rest) }})
	}
	tasks.Start(task.Task{Name: "store missing snapshots", Owner: k, Stage: task.BeforeWrites, After: firstRun, Every: runEvery,
		Failure: "snapshots of idle machines were not stored; no data is lost, and Close tries again",
		Run: func(ctx context.Context) error {
			if err := k.cover(ctx, rest); err != nil || k.Evicted() < manyEvicted {
				return err
			}
			return k.flush(ctx, rest)
		}})
}

// A restFunc is called after each piece of work, with the time at which that began.
type restFunc = func(ctx context.Context, began time.Time) error

func noRest(ctx context.Context, _ time.Time) error { return context.Cause(ctx) }

// Add remembers a machine whose tail the cache does not know of, because the machine has left it.
func (k *Keeper) Add(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, known := k.evicted[id]; !known && len(k.evicted) >= maxEvicted {
		k.forgotten++
		return
	}
	k.added++
	k.evicted[strings.Clone(id)] = k.added
}

// Reopen is like Add for a machine whose latest snapshot has been removed. That adds no
// position, so the next start has to read all heads.
func (k *Keeper) Reopen(ctx context.Context, id string) {
	k.Add(id)
	k.note(ctx, 0)
}

// Evicted returns about how many machines Flush would visit.
func (k *Keeper) Evicted() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.evicted) + k.forgotten - k.found
}

// Flush stores the tails of the machines that were passed to Add. It continues after an error, and
// still remembers the machines that it may have missed.
func (k *Keeper) Flush(ctx context.Context) error { return k.flush(ctx, noRest) }

func (k *Keeper) flush(ctx context.Context, rest restFunc) error {
	k.mu.Lock()
	ids := slices.Sorted(maps.Keys(k.evicted))
	forgotten := k.forgotten
	found := k.found
	k.mu.Unlock()
	var t tally
	defer t.logUnconfirmed(k)
	for some := range slices.Chunk(ids, batch) {
		began := time.Now()
		k.storeEvicted(ctx, some, &t)
		if err := rest(ctx, began); err != nil {
			return cmp.Or(t.failed, err)
		}
	}
	if forgotten == found {
		return t.failed
	}
	err := k.pass(k.env.Machines.MayStore, k.env.Machines.Store, &t, rest).Sweep(ctx, "", nil)
	if err = cmp.Or(t.failed, err); err == nil {
		k.mu.Lock()
		k.found = max(k.found, forgotten)
		k.mu.Unlock()
	}
	return err
}

// storeEvicted stores the tails of machines, and forgets each one that has not been evicted again.
func (k *Keeper) storeEvicted(ctx context.Context, ids []string, t *tally) {
	k.mu.Lock()
	before := k.added
	k.mu.Unlock()
	verdicts, err := k.env.Machines.Store(ctx, ids)
	t.add(ids, verdicts, err)
	if err != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		if k.evicted[id] <= before {
			delete(k.evicted, id)
		}
	}
}
