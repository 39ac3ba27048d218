package assembly

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// closeWait is how long Close waits for queued writes.
const closeWait = 30 * time.Second

// closeEngine closes the engine and the continuous backup. In a handover (leaving is not nil) it
// closes the engine first, so that the next server can open the file while the backup catches up.
func closeEngine(ctx context.Context, db *core.DB, leaving *succession.Leaving) error {
	if leaving == nil {
		db.Catalog.FileClosed("")
		behind := db.Backup.Finish(ctx)
		db.Backup.Leave()
		return errors.Join(db.Eng.Close(), behind)
	}
	if file := db.FileEngine(); file != nil {
		file.KeepSpace()
	}
	err := db.Eng.Close()
	db.Catalog.FileClosed(headsSum(db))
	if leaving.Released != nil {
		leaving.Released()
	}
	behind := db.Backup.Finish(ctx)
	db.Backup.PassOn()
	return errors.Join(err, behind)
}

// commitGrace is how long the engine may keep committing queued writes after Shutdown's ctx is
// done.
const commitGrace = time.Second

// lastSnapshots stores the snapshots that are due at Close, according to each machine's
// SnapshotPolicy. For the other machines it stores a digest of the state. A machine that this
// process has only read is left to package tails: this process may be an older or faulty release.
func lastSnapshots(ctx context.Context, db *core.DB, machines []*core.Machine) error {
	return db.WriteAll(ctx, machines, true, func(m *core.Machine) (*core.Ack, error) {
		if !m.TryAcquire() { // the machine is in use
			return nil, nil
		}
		due := dueAtClose(m)
		m.Release()
		if !due {
			return nil, nil
		}
		return db.Write(ctx, core.Request{Address: m.Kind.At(m.ID), Op: core.OpFlush, Opt: savepoint.DefaultWriteOptions}, func(d *core.Draft) error {
			switch {
			case !d.M.Exists():
				return nil
			case d.M.SnapshotAtClose():
				return d.ClosingSnapshot(ctx)
			case d.M.SumAtClose():
				return d.EncodeState()
			}
			return nil
		}), nil
	})
}

// storeLast is the second stage of Shutdown: it stores what the first one has left. The snapshots
// take at most half of the remaining time, so that the backup can catch up and the file is closed
// cleanly. unstored says why a machine may lack its snapshot.
func storeLast(ctx context.Context, db *core.DB) (unstored, err error) {
	if why := db.Writable(); why != nil {
		if len(machinesWithWork(db)) > 0 || evictedTails(db) > 0 {
			return why, nil
		}
		return nil, nil
	}
	flushed := db.FlushMachines(ctx, machinesWithWork(db))
	limited, cancel := withHalf(ctx, 0)
	defer cancel()
	unstored = lastSnapshots(limited, db, machinesWithWork(db))
	for _, m := range machinesWithWork(db) { // These were in use, or have to be loaded again.
		if unstored == nil && m.Kind.Tails != nil {
			m.Kind.Tails.Add(m.ID)
		}
	}
	unstored = cmp.Or(unstored, eachTails(limited, db, (*tails.Keeper).Flush))
	db.Cache.AwaitLeaving(limited)
	summed := db.StoreSums(limited) // A snapshot brings its digest, so this comes last.
	outOfTime := limited.Err() != nil && ctx.Err() == nil
	if outOfTime { // No move is lost, so a warning suffices.
		return unstored, flushed
	}
	return unstored, errors.Join(flushed, unstored, summed)
}

// withHalf returns a context that gets half of the time that ctx has left, but at most the given
// duration unless that is 0.
func withHalf(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	switch half := time.Until(deadline) / 2; {
	case ok && (most == 0 || half < most):
		return context.WithTimeout(ctx, half)
	case most > 0:
		return context.WithTimeout(ctx, most)
	}
	return context.WithCancel(ctx)
}

// machinesWithWork returns the machines for which Shutdown may have work: those that are in use,
// have writes that are not durable, or lack their closing snapshot or digest.
func machinesWithWork(db *core.DB) []*core.Machine {
	return slices.DeleteFunc(db.Cache.Machines(), func(m *core.Machine) bool {
		if !m.TryAcquire() {
			return false
		}
		defer m.Release()
		return m.Idle() && m.Durable.Load() == m.Seq && !dueAtClose(m)
	})
}

// dueAtClose reports whether a locked machine lacks its closing snapshot or digest.
func dueAtClose(m *core.Machine) bool {
	if !m.Known || m.Failed.Load() || !m.Exists() {
		return false
	}
	if m.Kind.Upcasts(m.H.Version) {
		return false
	}
	return m.SnapshotAtClose() || m.SumAtClose()
}

// awaitTasks waits for the background tasks to end, and for a running Register call, which may
// still be writing.
func awaitTasks(db *core.DB) {
	if db.Kinds.Registering.Acquire(context.Background(), db.Callbacks, callback.Library) == nil {
		db.Kinds.Registering.Release()
	}
	db.Tasks.Wait(context.Background(), task.BeforeEngine)
}

// abandonAll fails all writes that are still only in memory, because no snapshot has stored them
// (see unsavedWrites).
func abandonAll(ctx context.Context, db *core.DB) {
	why := db.Writable()
	if why == nil {
		why = savepoint.ErrClosed
	}
	why = fmt.Errorf("%w: the write was not stored", why)
	for _, m := range machinesWithWork(db) {
		db.Abandon(ctx, m.Kind, m.ID, why)
	}
}

// Shutdown does its slow work in rounds while writes still succeed. Each round stores what was
// written during the previous one, so little is left when Shutdown starts to reject writes.

const (
	prepareLimit = time.Minute // for all rounds together
	earlyStores  = 2           // saves of a machine's unsaved writes; more would displace older ones under SnapshotPolicy.Keep

	// prepareClose works in rounds, each of which stores the machines that have something pending.
	// A round queues the machines in batches, so that a player's move has to wait for at most one
	// batch. Each batch costs a wait for the disk, so the batch size grows from minBatch to
	// maxBatch as long as no moves arrive.
	minBatch, maxBatch = 64, 4096

	// The work of a round is measured in units: each machine counts as one unit, plus one for each
	// workBytes of its encoded state.
	workBytes = 16 << 10
)

var shortWork = threshold.New("savepoint.shortWork", 32, 1) // this many units or fewer are not worth a round

// prepareClose is the first stage of Shutdown. It stores pending writes, snapshots and digests in
// rounds, while the database remains fully usable. It takes at most half of the time that ctx has
// left. err is only for errors that the rest of Shutdown would not run into again, and unstored says
// why a machine may lack its snapshot. leaving is nil unless another server waits to take over.
func prepareClose(ctx context.Context, db *core.DB, leaving *succession.Leaving) (unstored, err error) {
	ctx, cancel := withHalf(ctx, prepareLimit)
	defer cancel()
	if db.Writable() != nil {
		return nil, nil
	}
	unstored = coverTails(ctx, db)
	if ctx.Err() != nil {
		return unstored, nil
	}
	p := preparation{db: db, leaving: leaving != nil, thorough: leaving != nil && leaving.NewRules, stores: map[*core.Machine]int{}}
	err = db.Tasks.Await(ctx, "prepare to close", p.run)
	if p.thorough { // It can still be canceled without a pause.
		unstored = cmp.Or(unstored, err)
	}
	if ctx.Err() != nil { // A checkpoint cannot be canceled.
		err = nil
	}
	return unstored, err
}

// A preparation holds the state of one call of prepareClose.
type preparation struct {
	db       *core.DB
	leaving  bool                  // a successor is waiting, so even short work is worth doing early
	thorough bool                  // the successor needs the snapshots, so a failure to store them must show early
	stores   map[*core.Machine]int // how many rounds have included a machine
}

// run repeats rounds until little work remains, or until a round fails to reduce the remaining work
// by a quarter. The second condition ensures that the rounds end even if writers keep adding work.
func (p *preparation) run(ctx context.Context) error {
	for before, first := math.MaxInt, true; ctx.Err() == nil; first = false {
		machines, work := p.due()
		last := work <= shortWork || work > before-before/4
		if last && !first {
			break
		}
		if last && !p.thorough { // Skip the machines, but still prepare the file, whose journal may be long.
			machines = nil
		}
		if err := p.storeMachines(ctx, machines); err != nil {
			return err
		}
		if file := p.db.FileEngine(); file != nil {
			if err := file.Prepare(ctx, p.leaving); err != nil {
				return err
			}
		}
		before = work
		p.db.Log.Debug("stored a round of final snapshots", "machines", len(machines))
	}
	// This comes last, so that a successor has little to catch up on.
	if p.leaving || len(p.stores) > 0 {
		_ = p.db.Catalog.Store(ctx) // A failure costs only time.
	}
	return nil
}

// due returns the machines that the next round has to store, omitting those that are in use. It
// also returns the amount of work in that round (see workBytes), including the evicted machines.
func (p *preparation) due() (machines []*core.Machine, work int) {
	for _, m := range p.db.Cache.Machines() {
		if !m.TryAcquire() {
			continue
		}
		var due bool
		if m.Unsaved != nil {
			due = p.stores[m] < earlyStores
		} else {
			due = dueAtClose(m)
		}
		if due {
			machines = append(machines, m)
			work += 1 + len(m.Encoded.State)/workBytes
		}
		m.Release()
	}
	return machines, work + max(p.db.Late.Count(), evictedTails(p.db))
}

// storeMachines stores the unsaved writes of the given machines and the snapshots that are due at
// Close, in batches. It then stores the snapshots and digests of evicted machines, unless there are
// only a few.
func (p *preparation) storeMachines(ctx context.Context, machines []*core.Machine) error {
	db := p.db
	for size := minBatch; len(machines) > 0; {
		batch, writes := machines[:min(size, len(machines))], db.Catalog.Writes()
		machines = machines[len(batch):]
		// Shutdown flushes again later and reports a failed write then. The error must be returned
		// here only if it has stopped the database.
		if err := db.FlushMachines(ctx, batch); err != nil && db.Writable() != nil {
			return err
		}
		if err := lastSnapshots(ctx, db, batch); err != nil {
			return err
		}
		for _, m := range batch {
			p.stores[m]++
		}
		size = min(2*size, maxBatch)
		if db.Catalog.Writes()-writes > int64(len(batch)) {
			size = minBatch
		}
	}
	if p.thorough || evictedTails(db) > shortWork {
		if err := eachTails(ctx, db, (*tails.Keeper).Flush); err != nil {
			return err
		}
	}
	if db.Late.Count() <= shortWork {
		return nil
	}
	return db.StoreSums(ctx)
}

// closeCatalog stores the catalog's bookkeeping for the next start. Shutdown calls it after the
// last write to a machine's log.
//
// leaving means that another process is waiting to take over. To avoid delaying that process,
// closeCatalog stores nothing if the process can catch up from the feed. Catching up is cheap,
// because prepareClose has just stored the bookkeeping for all but the last few writes.
func closeCatalog(ctx context.Context, db *core.DB, leaving bool) {
	if leaving && db.Catalog.FeedSuffices() {
		return
	}
	if err := db.Catalog.Store(ctx); err != nil {
		db.Log.Warn("the list of unfinished machines was not stored at shutdown, so the next start may be slower; no data is lost", "error", err)
	}
}

// Close implements DB.Close of the root package.
func Close(db *core.DB) error {
	ctx, cancel := context.WithTimeout(context.Background(), closeWait)
	defer cancel()
	return Shutdown(ctx, db)
}

// Shutdown implements DB.Shutdown of the root package.
func Shutdown(ctx context.Context, db *core.DB) error {
	if err := db.Callbacks.Check(); err != nil {
		return err
	}
	if err := db.Closing.Acquire(ctx, db.Callbacks, callback.Library); err != nil {
		return savepoint.Outwardf("wait for another Close of %s: %w", db.Path, err)
	}
	defer db.Closing.Release()
	if db.Closed.Load() {
		return nil
	}
	leaving := succession.LeavingOf(ctx)
	var errs []error
	if leaving == nil || !leaving.Prepared {
		unstored, err := prepareClose(ctx, db, leaving)
		if canceled := reportUnstored(db, unstored, leaving); canceled != nil {
			return canceled
		}
		errs = append(errs, err)
		db.Uptime.NoteShutdown(ctx)
	}
	if leaving != nil && leaving.LastCall != nil {
		if err := leaving.LastCall(); err != nil {
			return err
		}
	}
	migration.CloseRollbacks(ctx, db, leaving != nil)
	db.Tasks.Stop(task.BeforeWrites)
	db.Closed.Store(true)
	defer db.Logs.Flush(ctx)
	defer db.CloseKeep()
	defer db.Hooks.Flush(ctx)
	db.Projections.SaveDeferred(ctx)
	db.Tasks.Wait(ctx, task.BeforeWrites)
	unstored, err := storeLast(ctx, db)
	errs = append(errs, err)
	if canceled := reportUnstored(db, unstored, leaving); canceled != nil {
		leaving.Canceled(canceled)
	}
	if unstored == nil && leaving == nil { // In a handover, the notes would prolong the pause.
		noteTailsStored(ctx, db)
	}
	db.Tasks.Stop(task.BeforeNotes)
	closeCatalog(ctx, db, leaving != nil)
	db.Mirrors.Close(ctx, db.Committing)
	db.Tasks.Stop(task.BeforeEngine)
	db.Cache.Close()
	ended := make(chan error, 1)
	go func() { // The committer may still be using the engine when ctx is done.
		db.Queue.Close()
		closeAdmin(db, db.Admin)
		awaitTasks(db)
		abandonAll(ctx, db)
		db.Callbacks.End()
		ended <- closeEngine(ctx, db, leaving)
	}()
	select {
	case err := <-ended:
		db.EndCommits()
		if err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", db.Path, err))
		}
	case <-ctx.Done():
		time.AfterFunc(commitGrace, db.EndCommits) // A responsive engine still gets the queued writes.
		errs = append(errs, fmt.Errorf("close %s: writes are still running, and the database will close when they finish: %w", db.Path, context.Cause(ctx)))
	}
	return savepoint.Outward(errors.Join(errs...))
}
