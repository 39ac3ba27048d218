package savepoint

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/report"
)

// warm loads machines into the cache, concurrently. It continues after an error until ctx is done,
// and returns all errors joined.
func (db *DB) warm(ctx context.Context, k *kind, ids []string) error {
	if db.closed.Load() {
		return ErrClosed
	}
	if err := db.callbacks.Check(); err != nil { // The worker goroutines cannot detect a callback.
		return outwardf("warm %s: %w", k.name, err)
	}
	load := func(i int) (struct{}, error) { return struct{}{}, db.warmOne(ctx, k, ids[i]) }
	var errs []error
	collect := func(i int, _ struct{}, err error) error { // Do calls it for one ID at a time.
		if err != nil {
			errs = append(errs, outwardf("warm %s %.60q: %w", k.name, ids[i], err))
		}
		return context.Cause(ctx)
	}
	err := parallel.Do(ctx, runtime.GOMAXPROCS(0), len(ids), load, collect)
	return errors.Join(append(errs, err)...)
}

// warmOne loads a machine into the cache. A machine that does not exist is no error.
func (db *DB) warmOne(ctx context.Context, k *kind, id string) error {
	if err := checkID(id); err != nil {
		return err
	}
	m, err := db.acquire(ctx, k.at(id), callback.Library) // Options.Waiting does not limit this wait.
	if err != nil {
		return err
	}
	db.release(m)
	return nil
}

// address identifies a machine.
type address struct {
	kind *kind
	id   string
	last *atomic.Pointer[machine] // the machine that a Ref last found; nil if no Ref is used
}

// acquireLive is the fast path of acquire. If the machine's decoded state is cached and nobody
// holds the machine's lock, it returns the machine with the lock held. Otherwise it returns nil,
// and the caller must use acquire. now is a recent clock reading.
func (db *DB) acquireLive(a address, now time.Time) *machine {
	if db.owner != nil || db.opt.Shared || db.cache.opt.Off {
		return nil
	}
	var m *machine
	if a.last != nil {
		m = a.last.Load()
	}
	if m == nil {
		m = a.kind.machines.find(a.id)
		if m == nil {
			return nil
		}
		if a.last != nil {
			a.last.Store(m)
		}
	}
	if !m.tryAcquire() {
		return nil
	}
	used := db.cache.at(now)
	loaded := !m.gone && m.live != nil && !m.failed.Load()
	trusted := loaded && m.epoch == a.kind.mutations.epoch.Load()
	if !trusted || db.cache.outlived(m, used) {
		m.release()
		return nil
	}
	m.use(used)
	m.compared = true
	db.metrics.hits.Add(1)
	return m
}

// acquireExisting returns a machine with its lock held and its live state loaded, or an error if it
// does not exist. now is a recent clock reading.
func (db *DB) acquireExisting(ctx context.Context, a address, now time.Time) (*machine, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	m := db.acquireLive(a, now)
	if m == nil {
		err := checkID(a.id)
		if err == nil {
			m, err = db.acquire(ctx, a, callback.Call)
		}
		if err == nil && !m.compared {
			err = db.refreshShared(ctx, m)
		}
		if err != nil {
			return nil, err
		}
	}
	if !m.exists() {
		notFound := notFoundError(m)
		premises := db.premisesOf(m)
		db.release(m)
		if err := db.awaitPremises(ctx, premises); err != nil {
			return nil, err
		}
		return nil, notFound
	}
	return m, nil
}

// acquire returns the machine with its lock held and its live state loaded. The caller must call
// release.
func (db *DB) acquire(ctx context.Context, a address, who *callback.Waiter) (*machine, error) {
	k := a.kind
	start := db.timeout.now()
	m, err := db.lockAsOwner(ctx, a, who, start)
	if err != nil {
		return nil, err
	}
	if err = db.timeout.since(start); err == nil {
		err = db.timeout.awaitWithdrawn(ctx, m)
	}
	if err != nil {
		db.release(m)
		return nil, err
	}
	if db.cache.opt.Off && m.idle() && !m.failed.Load() {
		m.forget()
	}
	// compareHead skips a machine with queued writes, so it may lack another process's writes.
	mayBeStale := db.opt.Shared && !m.idle() && m.known && !m.failed.Load()
	m.compared = !mayBeStale
	if err := db.compareHead(ctx, m); err != nil {
		db.release(m)
		return nil, err
	}
	if epoch := k.mutations.epoch.Load(); m.epoch != epoch { // One of the kind's functions was caught modifying a state.
		m.epoch = epoch
		if m.known {
			m.live = nil
		}
	}
	if m.live != nil && !m.failed.Load() {
		db.metrics.hits.Add(1)
		return m, nil
	}
	if err := db.runOrRelease(m, func() error { return db.load(ctx, m) }); err != nil {
		if errors.Is(err, ErrUnavailable) {
			db.uptime.Block()
		}
		return nil, err
	}
	return m, nil
}

// lockAsOwner is like lockMachine, but also makes sure that the cached state can be trusted. If the
// engine allows only one writing process (see engine.Owner), this process must still own the
// database. While the engine cannot tell whether that is so, lockAsOwner waits. The call began at
// start.
func (db *DB) lockAsOwner(ctx context.Context, a address, who *callback.Waiter, start time.Time) (*machine, error) {
	for {
		m, err := db.lockMachine(ctx, a, who)
		if err != nil || db.owner == nil || db.owner.Held() == nil {
			return m, err
		}
		db.release(m)
		if err := db.awaitOwnership(ctx, start); err != nil {
			return nil, err
		}
	}
}

// awaitOwnership waits until this process is certain to own the database, if the engine is an
// engine.Owner. The engine's timeout counts from start.
func (db *DB) awaitOwnership(ctx context.Context, start time.Time) error {
	if db.owner == nil {
		return nil
	}
	for waited := false; ; waited = true {
		err := db.owner.Held()
		if err == nil {
			if waited {
				db.timeout.responded()
			}
			return nil
		}
		db.uptime.Block()
		if errors.Is(err, engine.ErrLost) || db.timeout.over(start) || db.closed.Load() { // Close does not wait for the engine.
			return stoppedIfLost(err)
		}
		select {
		case <-time.After(ownershipCheckInterval):
		case <-db.owner.Lost():
		case <-db.background.Done():
			return ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// ownershipCheckInterval is the interval between checks of whether this process still owns the
// database.
const ownershipCheckInterval = 5 * time.Millisecond

// lockMachine returns the machine with its lock held. It does not load the machine.
func (db *DB) lockMachine(ctx context.Context, a address, who *callback.Waiter) (*machine, error) {
	for {
		m := db.cache.get(a.kind, a.id)
		if err := m.acquire(ctx, who); err != nil {
			return nil, err
		}
		if !m.gone {
			if a.last != nil {
				a.last.Store(m)
			}
			return m, nil
		}
		m.release() // It was evicted while we waited for the lock.
	}
}

// compareHead discards the cached state of a locked machine if the stored head shows that another
// process has written to the machine. It does nothing if the machine has queued writes, or if
// Options.Shared is not set, in which case no other process writes.
func (db *DB) compareHead(ctx context.Context, m *machine) error {
	if !db.opt.Shared || !m.known || !m.idle() || m.failed.Load() {
		return nil
	}
	start := db.timeout.now()
	head, err := db.logAt(m.key).Head(ctx)
	db.timeout.readEnded(ctx, start, err)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		return err
	}
	if err != nil || head.Seq != m.queued || head.Token != m.token.Token {
		m.forget()
	}
	return nil
}

// runOrRelease calls fn, which may call application functions, on a machine that the caller has
// locked. If fn succeeds, the machine stays locked. Otherwise runOrRelease releases the machine,
// even if an application function calls runtime.Goexit.
func (db *DB) runOrRelease(m *machine, fn func() error) (err error) {
	succeeded := false
	defer func() {
		if !succeeded {
			db.release(m)
		}
	}()
	err = db.callbacks.Run(fn)
	succeeded = err == nil
	return err
}

// refreshShared brings a locked machine up to date with the writes of other processes. acquire
// skips that step for a machine with queued writes, so refreshShared first waits for those writes.
// It releases the machine on error.
func (db *DB) refreshShared(ctx context.Context, m *machine) error {
	err := m.awaitQueued(ctx)
	switch {
	case err != nil, m.failed.Load():
	case m.unsaved == nil:
		err = db.compareHead(ctx, m)
	case !m.exists(): // Any other read stores the unsaved writes, and so finds a conflict.
		err = db.recheck(ctx, m)
	}
	if err != nil {
		db.release(m)
		return err
	}
	if m.live != nil && !m.failed.Load() {
		return nil
	}
	return db.runOrRelease(m, func() error { return db.load(ctx, m) })
}

// load loads the live state of a locked machine, from its encoded state or from
// the engine.
func (db *DB) load(ctx context.Context, m *machine) error {
	if m.failed.Load() {
		if err := db.forgetFailed(ctx, m); err != nil {
			return err
		}
	}
	if m.known {
		db.metrics.secondHits.Add(1)
		if applied, err := m.replayLive(); err == nil {
			if applied > 0 {
				db.checkReplay(ctx, m.kind.at(m.id), m.live, &m.h, applied-1, m.seq)
			}
			return nil
		}
		// The cached records have been applied successfully before, but replaying them has now
		// failed. The state must therefore be read from the engine.
		if m.pending.Load() > 0 {
			return fmt.Errorf("%w: %s %q cannot be rebuilt while writes are queued: retry once those writes are stored", ErrBusy, m.kind.name, m.id)
		}
		if err := db.forgetFailed(ctx, m); err != nil {
			return err
		}
	}
	if err := m.awaitQueued(ctx); err != nil { // A Purge may still be queued after its caller stopped waiting.
		return err
	}
	if err := db.quarantine.refuse(m.kind, m.id); err != nil {
		return err
	}
	start := time.Now()
	var tried []report.Attempt
	var err error
	r := db.fromPrepared(ctx, m.kind, m.id)
	if r == nil {
		r, _, tried, err = db.rebuild(ctx, m.kind, m.id, engine.All, 0)
		db.timeout.readEnded(ctx, start, err)
	}
	found := err == nil && r.stored.Number != 0
	unreadable := err != nil && !errors.Is(err, ErrNotFound)
	if found || unreadable {
		db.metrics.misses.Add(1)
	}
	if errors.Is(err, ErrStopped) {
		db.stopWithFile()
	}
	if err != nil {
		return db.cannotRebuild(m.kind, m.id, err)
	}
	db.quarantine.remove(m.kind, m.id)
	for _, a := range tried {
		db.log.Warn("machine rebuilt from a fallback, such as an older snapshot, because some of its stored data could not be used: the machine works, but check it with Store.Verify", "kind", m.kind.name, "id", m.id, "attempt", a.String())
	}
	db.metrics.rebuilt(time.Since(start), len(tried))
	m.counts.rebuilds.Add(1)
	db.late.addTo(&r.head, m.key, r.seq)
	m.setRebuilt(db, r)
	if m.kind.mutations.found.Load() { // Validate or Phase may have modified the state.
		m.live = nil
		if err := m.decodeLive(); err != nil {
			return err
		}
	}
	if len(r.tail.bytes) > minTail {
		m.trim(db)
	}
	return nil
}

// forgetFailed discards the cached state of a locked machine after one of its writes failed. It
// first waits for all queued writes to resolve. The next load reads from the engine.
func (db *DB) forgetFailed(ctx context.Context, m *machine) error {
	if m.doubt.Load() && db.committer.stopped.Load() != nil { // The engine may not reflect what the next Open finds.
		return fmt.Errorf("%w: a write to %s %q may or may not have been stored: reopen the database", ErrInDoubt, m.kind.name, m.id)
	}
	if err := m.awaitQueued(ctx); err != nil {
		return err
	}
	db.failUnsaved(m, errEarlierFailed)
	m.forget()
	m.latest.Store(nil)
	m.dropped.Store(nil)
	m.doubt.Store(false)
	m.raced.Store(false)
	m.failed.Store(false)
	return nil
}

// awaitQueued waits until no step of a locked machine is queued.
func (m *machine) awaitQueued(ctx context.Context) error {
	latest := m.latest.Load()
	if m.pending.Load() == 0 || latest == nil {
		return nil
	}
	start := m.kind.timeout.now()
	err := m.kind.timeout.limit(ctx, latest.await)
	if err == nil && latest.err != nil {
		err = m.kind.timeout.since(start)
	}
	if err != nil {
		return fmt.Errorf("wait for queued writes of %s %q: %w", m.kind.name, m.id, err)
	}
	return nil
}

// release unlocks m and reports its size to the cache. A machine that does not exist or is not
// loaded is removed from the cache.
func (db *DB) release(m *machine) {
	empty := !m.known || m.seq == 0
	drop := m.idle() && !m.doubt.Load() && empty
	size := m.size()
	resized := size != m.reported
	m.reported = size
	if drop {
		m.gone = true
	}
	justEnded := m.justEnded
	foundEnded := m.foundEnded
	m.justEnded = false
	m.foundEnded = false
	m.release()
	switch {
	case drop:
		db.cache.remove(m)
	case resized || db.cache.opt.Off:
		db.cache.resize(m, size)
	}
	if justEnded || foundEnded {
		db.cache.addEnded(m, justEnded)
	}
}

// dropUnused removes a machine from memory if it is neither loaded nor in use.
func (db *DB) dropUnused(ctx context.Context, m *machine) error {
	if err := m.acquire(ctx, callback.Library); err != nil {
		return err
	}
	db.release(m)
	return nil
}

// releaseWhenDurable unlocks a machine, then waits until all writes that its in-memory state
// included are durable.
func (db *DB) releaseWhenDurable(ctx context.Context, m *machine) error {
	unsaved := m.unsaved != nil
	durable := !unsaved && m.durable.Load() == m.seq && m.pending.Load() == 0
	if durable {
		db.release(m)
		return nil
	}
	ack := m.awaited()
	db.release(m)
	if unsaved {
		err := db.save(ctx, m.kind, m.id, ack)
		if errors.Is(err, ErrConflict) {
			err = racedError{err}
		}
		return err
	}
	if db.timeout != nil && db.callbacks.CheckAlone() == nil { // Unlike its writer, a reader need not learn the outcome.
		if err := db.timeout.limit(ctx, ack.await); errors.Is(err, ErrUnavailable) {
			return err
		}
	}
	if err := waitRaced(ctx, ack); err != nil {
		if _, raced := errors.AsType[racedError](err); raced {
			return err
		}
		return fmt.Errorf("the state that was read from %s %q is not durable, because it includes a queued write that was not confirmed as stored: %w", m.kind.name, m.id, err)
	}
	return nil
}

// waitRaced waits for a write. It returns a racedError if another process wrote first.
func waitRaced(ctx context.Context, ack *Ack) error {
	_, err := ack.wait(ctx)
	if err != nil && ack.resolved() && ack.lostToOtherProcess() {
		return racedError{err}
	}
	return err
}

// racedError means that the state a reader saw was not stored, because another process wrote to the
// machine first. The read can be retried.
type racedError struct{ error }

func (e racedError) Unwrap() error { return e.error }

// readAgain reports whether a read that failed with err on its nth attempt should be retried. If
// so, it first waits briefly.
func readAgain(ctx context.Context, n int, err error) bool {
	if err == nil { // Avoid the cost of AsType on the common path.
		return false
	}
	_, raced := errors.AsType[racedError](err)
	if !raced || n >= maxConflicts {
		return false
	}
	return waitAfterConflict(ctx, n)
}

// awaitDurable waits until the machine's in-memory writes are durable, so that the caller can read
// them from the engine. It returns the machine unlocked, and does not load it.
func (db *DB) awaitDurable(ctx context.Context, k *kind, id string) (*machine, error) {
	if err := checkID(id); err != nil {
		return nil, err
	}
	for n := 1; ; n++ {
		if db.closed.Load() {
			return nil, ErrClosed
		}
		m := k.machines.find(id)
		if m == nil {
			return newMachine(k, id), nil
		}
		start := db.timeout.now()
		if err := m.acquire(ctx, callback.Call); err != nil {
			return nil, err
		}
		err := db.timeout.since(start)
		switch {
		case err != nil:
		case m.failed.Load():
			err = db.forgetFailed(ctx, m)
		default:
			err = db.compareHead(ctx, m)
		}
		if err != nil {
			m.release()
			return nil, err
		}
		err = db.releaseWhenDurable(ctx, m)
		if !readAgain(ctx, n, err) {
			return m, err
		}
	}
}

// forgetLive drops a machine's live state, which forces a rebuild on its next use. DeleteSnapshot
// calls it because the live state may derive from the deleted snapshot, so the next snapshot would
// bring the deleted content back.
func (db *DB) forgetLive(ctx context.Context, k *kind, id string) error {
	m, err := db.acquireIdle(ctx, k, id, false)
	if err == nil {
		m.forget()
		db.release(m)
	}
	return err
}
