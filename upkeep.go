package savepoint

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/pace"
)

// A large kind keeps bookkeeping in the store, so that a start does not have to visit all of its
// machines: the games in play (inplay.go), derived phases and labels (listderived.go), and the
// progress of background passes (progress.go). All of it can be rebuilt, and failing to store it
// costs only time. This file runs that work in the background and at Close.

const (
	defaultLargeKind = 1000            // machines; reading that many heads takes about 2 ms
	upkeepRetry      = time.Minute     // after a task has found the store unreachable
	upkeepAtClose    = 5 * time.Second // the longest that Close waits for each part of it
)

// kindUpkeep is the bookkeeping that saves a large kind from visiting all its machines at each
// start.
type kindUpkeep struct {
	play           playIndex
	derived        derivedCache
	derivedStoring callback.Lock
	survey         survey
	noting         callback.Lock // held while a note that contains IDs is prepared and stored
	corrected      atomic.Bool   // Register has corrected all phases that a rollback left
}

// upkeep runs the background tasks that maintain the kindUpkeep of each kind. It has no goroutine
// while there is no work.
type upkeep struct {
	large  atomic.Int64 // replaces defaultLargeKind in tests
	writes atomic.Int64 // records since Open
	opened uint64       // the last position at Open

	mu      sync.Mutex
	ctx     context.Context
	cancel  context.CancelFunc
	ended   bool
	again   map[upkeepTask]bool // has the running tasks; true if one must run once more
	running sync.WaitGroup
}

// An upkeepTask identifies a task. kind is nil if it serves all kinds.
type upkeepTask struct {
	kind *kind
	what string
}

// largeKind returns the number of machines at which a kind counts as large. Only for a large kind
// is it worth storing bookkeeping (see kindUpkeep) to avoid reading all machines.
func (db *DB) largeKind() int64 {
	if n := db.upkeep.large.Load(); n > 0 {
		return n
	}
	return defaultLargeKind
}

// newYielder returns a Yielder that lets background work give way to writes. It is for work that
// visits many machines after a start, when players are reconnecting. The result is nil for a store
// on the network, where such work mostly waits anyway.
func (db *DB) newYielder() *pace.Yielder {
	if db.owner != nil || db.othersWrite() {
		return nil
	}
	return pace.NewYielder(&db.upkeep.writes)
}

// isLarge reports whether a kind has at least largeKind machines.
func (db *DB) isLarge(ctx context.Context, k *kind) (bool, error) {
	n, err := db.machinesOf(ctx, k)
	return n >= db.largeKind(), err
}

// machinesOf returns the number of stored machines of a kind, including deleted ones.
func (db *DB) machinesOf(ctx context.Context, k *kind) (n int64, err error) {
	byVersion, err := engine.Versions(ctx, db.eng, k.number, engine.All)
	for _, machines := range byVersion {
		n += machines
	}
	return n, err
}

// start calls run in the background. If the task is already running, it is repeated when it ends.
func (u *upkeep) start(db *DB, task upkeepTask, run func(context.Context) error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ended {
		return
	}
	if u.again == nil {
		u.again = map[upkeepTask]bool{}
		u.ctx, u.cancel = context.WithCancel(db.background)
	}
	_, running := u.again[task]
	if u.again[task] = running; running {
		return
	}
	u.running.Go(func() {
		for again := true; again; again = u.repeat(task) {
			err := run(u.ctx)
			for errors.Is(err, ErrUnavailable) && pace.Rest(u.ctx, upkeepRetry) == nil {
				err = run(u.ctx)
			}
			if err != nil && u.ctx.Err() == nil && !db.closed.Load() {
				db.log.Warn("a background task has failed, so the next start may be slower; no data is lost", "task", task.what, "error", err)
			}
		}
	})
}

// repeat reports whether a task that has just ended must run again.
func (u *upkeep) repeat(task upkeepTask) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.again[task] && !u.ended {
		u.again[task] = false
		return true
	}
	delete(u.again, task)
	return false
}

// stop cancels the tasks and starts no more.
func (u *upkeep) stop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ended = true; u.cancel != nil {
		u.cancel()
	}
}

// endUpkeep stops the background tasks, and stores the bookkeeping for the next start. Shutdown
// calls it after the last write to a machine's log.
//
// leaving means that another process is waiting to take over. To avoid delaying that process,
// endUpkeep stores nothing if the process can catch up from the feed. Catching up is cheap, because
// prepareClose has just stored the bookkeeping for all but the last few writes.
func (db *DB) endUpkeep(ctx context.Context, leaving bool) {
	db.upkeep.stop()
	kinds, _ := db.kinds.named(nil) // It only fails for a name.
	needsNotes := func(k *kind) bool { return (k.play.set.Load() != nil || k.corrected.Load()) && !db.feeds(k) }
	if leaving && !slices.ContainsFunc(kinds, needsNotes) {
		return
	}
	if err := db.storeUpkeep(ctx); err != nil {
		db.log.Warn("the list of unfinished machines was not stored at shutdown, so the next start may be slower; no data is lost", "error", err)
	}
}

// storeUpkeep stores the bookkeeping of all kinds for the next start.
func (db *DB) storeUpkeep(ctx context.Context) error {
	if db.writable() != nil || ctx.Err() != nil {
		return nil
	}
	kinds, _ := db.kinds.named(nil) // It only fails for a name.
	for _, k := range kinds {
		limited, cancel := context.WithTimeout(ctx, upkeepAtClose)
		_ = db.storeDerived(limited, k, derivedAtClose) // The next survey or List finds the rest.
		cancel()
	}
	limited, cancel := context.WithTimeout(ctx, upkeepAtClose)
	defer cancel()
	return db.savePlay(limited, true)
}
