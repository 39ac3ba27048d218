package catalog

import (
	"context"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// followedSlack keeps a small index from being rebuilt too often if other processes write. An index
// is rebuilt once it exceeds twice its initial size by more than this.
var followedSlack = threshold.New("catalog.followedSlack", 4096, 0)

// allMachines is the scope that contains every machine that exists.
type allMachines struct{}

func (allMachines) skips(*heads.Stored) bool   { return false }
func (allMachines) admit(m *heads.Stored) bool { return !m.Missing() }

// allOwner owns the index of all machines of a kind, which is built when a List first needs it.
type allOwner struct {
	reading callback.Lock         // held while the index is replaced, or heads are read into it
	current atomic.Pointer[index] // nil if there is none
	needed  atomic.Bool           // the index is kept even if the kind has a playSet
	started atomic.Uint64         // number of calls of applyChanges

	// Guarded by reading.
	finished uint64 // value of started for the last call that succeeded
	bookmark string // the engine's bookmark after the last changes that were applied
	scanned  int    // size of the index after its scan
}

// inUse reports whether an earlier List has built the index for good, so that using it costs
// little.
func (a *allOwner) inUse() bool { return a.needed.Load() && a.ready() != nil }

// ready returns the index if it has been filled, and nil otherwise.
func (a *allOwner) ready() *index {
	if x := a.current.Load(); x != nil && x.ready.Load() {
		return x
	}
	return nil
}

// release drops the index if it has only served lists of the machines in play. Those use it until
// the kind has a playSet, and it would go on growing with each finished machine. If a List is
// still building the index, a later call drops it.
func (a *allOwner) release() {
	if a.current.Load() == nil || a.needed.Load() || !a.reading.TryAcquire() {
		return
	}
	defer a.reading.Release()
	if !a.needed.Load() {
		a.current.Store(nil)
	}
}

// get returns an index that includes every write that returned before the call. It returns nil if
// other processes write and the engine cannot report their changes. The caller must then scan the
// heads. After an error, the next call continues where this one stopped.
func (a *allOwner) get(ctx context.Context, k *Kind) (*index, error) {
	if k.catalog.OthersWrite {
		return a.getTracked(ctx, k)
	}
	if x := a.ready(); x != nil {
		return x, nil
	}
	if err := a.reading.Acquire(ctx, k.catalog.Callbacks, callback.Call); err != nil {
		return nil, err
	}
	defer a.reading.Release()
	err := a.fill(ctx, k)
	return a.ready(), err
}

// getTracked implements get if other processes write.
func (a *allOwner) getTracked(ctx context.Context, k *Kind) (*index, error) {
	if _, ok := contract.As[engine.ChangeTracker](k.catalog.Engine); !ok {
		return nil, nil
	}
	a.needed.Store(true) // This spares each List the round trips that a playSet takes.
	before := a.started.Load()
	if err := a.reading.Acquire(ctx, k.catalog.Callbacks, callback.Call); err != nil {
		return nil, err
	}
	defer a.reading.Release()
	if a.finished <= before { // Concurrent calls share an update that started after them.
		n := a.started.Add(1)
		if err := a.applyChanges(ctx, k); err != nil {
			return nil, err
		}
		a.finished = n
	}
	return a.ready(), nil
}

// applyChanges brings the index up to date with the changes that the engine reports, and builds it
// if necessary. If the engine cannot tell what has changed, it discards the index.
func (a *allOwner) applyChanges(ctx context.Context, k *Kind) error {
	changes, err := k.changedSince(ctx, a.bookmark)
	if err != nil {
		return err
	}
	switch x := a.current.Load(); {
	case changes.Unknown && a.bookmark != "":
		// Discard the index, but do not rebuild it yet. The changes may stay unknown throughout a
		// rolling deploy, and a plain scan is cheaper than an index that is used only once. The
		// next List rebuilds the index if the changes are known again.
		a.current.Store(nil)
		a.bookmark = changes.Mark
		return nil
	case x == nil:
	case x.ready.Load() && x.search.Len() > 2*a.scanned+followedSlack:
		// Engines do not report purges. Rebuilding the index whenever it has doubled in size bounds
		// the memory that purged machines occupy.
		a.current.Store(nil)
	default:
		if _, err := x.reread(ctx, changes.Machines); err != nil {
			return err
		}
	}
	a.bookmark = changes.Mark
	return a.fill(ctx, k)
}

// fill creates the index if there is none, and completes its scan.
func (a *allOwner) fill(ctx context.Context, k *Kind) error {
	x := a.current.Load()
	if x == nil {
		x = k.newIndex(allMachines{})
		a.current.Store(x)
	}
	if x.ready.Load() {
		return nil
	}
	if err := x.scan(ctx); err != nil {
		return err
	}
	a.scanned = x.search.Len()
	x.ready.Store(true)
	return nil
}
