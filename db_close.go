package savepoint

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/snapshots"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Close calls [DB.Shutdown] with a timeout of 30 seconds. It may be called more than once.
func (db *DB) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeWait)
	defer cancel()
	return db.Shutdown(ctx)
}

// closeWait is how long Close waits for queued writes.
const closeWait = 30 * time.Second

// Shutdown makes all writes durable, stores final snapshots, and closes the file. A machine gets a
// final snapshot if it is in memory and its kind's [SnapshotPolicy] requires one at close. For any
// other machine that was written to, Shutdown stores a checksum of the state, so that
// [Store.Verify] can later check a replay against that checksum. Shutdown may be called more than
// once.
//
// Shutdown works in two stages. The first stores most of these snapshots and checksums while the
// database still accepts reads and writes. This stage takes at most half of the time until ctx's
// deadline, however busy the writers are. The second stage rejects new calls with ErrClosed and
// stores the rest. A machine that is written to after its snapshot in the first stage gets another
// snapshot in its place.
//
// Shutdown does not repeat the error of a write that has failed earlier, if the application has
// received that error from the call or its [Ack].
//
// If ctx is done first, Shutdown returns an error and skips the remaining work. Acknowledged writes
// are safe. Writes that [Store.Go] has queued may be lost if they are not yet acknowledged. The
// file is closed once the running callbacks and the current commit have finished, and the next Open
// may find that it was not closed cleanly.
//
// With a continuous backup, a nil error also means that every write can be restored from the
// backup. Shutdown waits at most 5 seconds for the backup to catch up. If that is not enough, the
// error matches backup.ErrBehind. The database file is still closed and complete, and the next Open
// brings the backup up to date.
//
// In a callback Shutdown returns ErrNested and does nothing.
func (db *DB) Shutdown(ctx context.Context) error {
	if err := db.callbacks.Check(); err != nil {
		return err
	}
	if err := db.closing.Acquire(ctx, db.callbacks, callback.Library); err != nil {
		return outwardf("wait for another Close of %s: %w", db.path, err)
	}
	defer db.closing.Release()
	if db.closed.Load() {
		return nil
	}
	leaving := succession.LeavingOf(ctx)
	var errs []error
	if leaving == nil || !leaving.Prepared {
		errs = append(errs, db.prepareClose(ctx, leaving != nil))
		db.uptime.NoteShutdown(ctx)
	}
	if leaving != nil && leaving.LastCall != nil {
		if err := leaving.LastCall(); err != nil {
			return err
		}
	}
	db.closeRollbacks(ctx, leaving != nil)
	db.tasks.Stop(task.BeforeWrites)
	db.closed.Store(true)
	defer db.logs.Flush(ctx)
	defer db.closeKeep()
	defer db.hooks.flush(ctx)
	db.tasks.Wait(ctx, task.BeforeWrites)
	if db.writable() == nil {
		errs = append(errs, db.flushMachines(ctx, db.unsettled()), db.lastSnapshots(ctx, db.unsettled()), db.storeSums(ctx))
	}
	db.tasks.Stop(task.BeforeNotes)
	db.closeCatalog(ctx, leaving != nil)
	db.mirrors.Close(ctx, db.committing)
	db.tasks.Stop(task.BeforeEngine)
	db.cache.close()
	ended := make(chan error, 1)
	go func() { // The committer may still be using the engine when ctx is done.
		db.queue.Close()
		db.closeAdmin(db.admin)
		db.awaitTasks()
		db.abandonAll(ctx)
		db.callbacks.End()
		ended <- db.closeEngine(ctx, leaving)
	}()
	select {
	case err := <-ended:
		db.endCommits()
		if err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", db.path, err))
		}
	case <-ctx.Done():
		time.AfterFunc(commitGrace, db.endCommits) // A responsive store still gets the queued writes.
		errs = append(errs, fmt.Errorf("close %s: writes are still running, and the database will close when they finish: %w", db.path, context.Cause(ctx)))
	}
	return outward(errors.Join(errs...))
}

// closeEngine closes the engine and the continuous backup. In a handover (leaving is not nil) it
// closes the engine first, so that the next server can open the file while the backup catches up.
func (db *DB) closeEngine(ctx context.Context, leaving *succession.Leaving) error {
	if leaving == nil {
		db.catalog.FileClosed("")
		behind := db.backup.Finish(ctx)
		db.backup.Leave()
		return errors.Join(db.eng.Close(), behind)
	}
	if file := db.fileEngine(); file != nil {
		file.KeepSpace()
	}
	err := db.eng.Close()
	db.catalog.FileClosed(db.headsSum())
	if leaving.Released != nil {
		leaving.Released()
	}
	behind := db.backup.Finish(ctx)
	db.backup.PassOn()
	return errors.Join(err, behind)
}

// commitGrace is how long the engine may keep committing queued writes after Shutdown's ctx is
// done.
const commitGrace = time.Second

// lastSnapshots stores the snapshots that are due at Close, according to each machine's
// SnapshotPolicy. For the other machines it stores a digest of the state. A machine that this
// process has only read gets no snapshot: this process may be an older or faulty release, and the
// next release must find the machine unchanged.
func (db *DB) lastSnapshots(ctx context.Context, machines []*machine) error {
	return db.writeAll(ctx, machines, true, func(m *machine) (*Ack, error) {
		if !m.tryAcquire() { // the machine is in use
			return nil, nil
		}
		due := dueAtClose(m)
		m.release()
		if !due {
			return nil, nil
		}
		return db.write(ctx, request{m.kind.at(m.id), opFlush, defaultWriteOptions}, func(d *draft) error {
			switch {
			case !d.m.exists():
				return nil
			case d.m.snapshotAtClose():
				return d.closingSnapshot(ctx)
			case d.m.sumAtClose():
				return d.encodeState()
			}
			return nil
		}), nil
	})
}

// closingSnapshot adds the snapshot that is due at Close. It replaces one that an earlier round has
// stored, so that the rounds do not displace older snapshots under SnapshotPolicy.Keep.
func (d *draft) closingSnapshot(ctx context.Context) error {
	m := d.m
	if err := d.snapshot(record.SnapshotClose, nil); err != nil || !d.snaps.current {
		return err
	}
	earlier := m.closedAt
	m.closedAt = d.seq
	if earlier <= d.h.Base || earlier != m.h.Snapshot {
		return nil
	}
	if err := d.loadSnapshotIndex(ctx); err != nil {
		return err
	}
	if slices.ContainsFunc(m.snaps.All, func(e snapshots.Entry) bool { return e.Seq == earlier && !e.Pinned && len(e.Tags) == 0 }) {
		d.snaps.drop, m.snaps = append(d.snaps.drop, earlier), m.snaps.Without(earlier)
	}
	return nil
}

// unsettled returns the machines for which Shutdown may have work: those that are in use, have
// writes that are not durable, or lack their closing snapshot or digest.
func (db *DB) unsettled() []*machine {
	return slices.DeleteFunc(db.cache.machines(), func(m *machine) bool {
		if !m.tryAcquire() {
			return false
		}
		defer m.release()
		return m.idle() && m.durable.Load() == m.seq && !dueAtClose(m)
	})
}

// dueAtClose reports whether a locked machine lacks its closing snapshot or digest.
func dueAtClose(m *machine) bool {
	return m.known && !m.failed.Load() && m.exists() && !m.kind.upcasts(m.h.Version) && (m.snapshotAtClose() || m.sumAtClose())
}

// awaitTasks waits for the background tasks to end, and for a running Register call, which may
// still be writing.
func (db *DB) awaitTasks() {
	if db.kinds.registering.Acquire(context.Background(), db.callbacks, callback.Library) == nil {
		db.kinds.registering.Release()
	}
	db.tasks.Wait(context.Background(), task.BeforeEngine)
}

// abandonAll fails all writes that are still only in memory, because no snapshot has stored them
// (see unsavedWrites).
func (db *DB) abandonAll(ctx context.Context) {
	why := db.writable()
	if why == nil {
		why = ErrClosed
	}
	why = fmt.Errorf("%w: the write was not stored", why)
	for _, m := range db.unsettled() {
		db.abandon(ctx, m.kind, m.id, why)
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
// left. It returns only errors that the rest of Shutdown would not run into again. leaving reports
// whether another server is waiting to take over.
func (db *DB) prepareClose(ctx context.Context, leaving bool) error {
	limit := prepareLimit
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if ctx.Err() != nil || db.writable() != nil {
		return nil
	}
	p := preparation{db: db, leaving: leaving, stores: map[*machine]int{}}
	if err := db.tasks.Await(ctx, "prepare to close", p.run); ctx.Err() == nil { // A checkpoint cannot be canceled.
		return err
	}
	return nil
}

// A preparation holds the state of one call of prepareClose.
type preparation struct {
	db      *DB
	leaving bool             // a successor is waiting, so even short work is worth doing early
	stores  map[*machine]int // how many rounds have included a machine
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
		if last { // Skip the machines, but still prepare the file, whose journal may be long.
			machines = nil
		}
		if err := p.storeMachines(ctx, machines); err != nil {
			return err
		}
		if file := p.db.fileEngine(); file != nil {
			if err := file.Prepare(ctx, p.leaving); err != nil {
				return err
			}
		}
		before = work
		p.db.log.Debug("stored a round of final snapshots", "machines", len(machines))
	}
	// This comes last, so that a successor has little to catch up on.
	if p.leaving || len(p.stores) > 0 {
		_ = p.db.catalog.Store(ctx) // A failure costs only time.
	}
	return nil
}

// due returns the machines that the next round has to store, omitting those that are in use. It
// also returns the amount of work in that round (see workBytes), including the digests in lateSums.
func (p *preparation) due() (machines []*machine, work int) {
	for _, m := range p.db.cache.machines() {
		if !m.tryAcquire() {
			continue
		}
		if m.unsaved != nil && p.stores[m] < earlyStores || m.unsaved == nil && dueAtClose(m) {
			machines, work = append(machines, m), work+1+len(m.encoded.state)/workBytes
		}
		m.release()
	}
	return machines, work + p.db.late.count()
}

// storeMachines stores the unsaved writes of the given machines and the snapshots that are due at
// Close, in batches. It then stores the digests in lateSums, unless there are only a few.
func (p *preparation) storeMachines(ctx context.Context, machines []*machine) error {
	db := p.db
	for size := minBatch; len(machines) > 0; {
		batch, writes := machines[:min(size, len(machines))], db.catalog.Writes()
		machines = machines[len(batch):]
		// Shutdown flushes again later and reports a failed write then. The error must be returned
		// here only if it has stopped the database.
		if err := db.flushMachines(ctx, batch); err != nil && db.writable() != nil {
			return err
		}
		if err := db.lastSnapshots(ctx, batch); err != nil {
			return err
		}
		for _, m := range batch {
			p.stores[m]++
		}
		size = min(2*size, maxBatch)
		if db.catalog.Writes()-writes > int64(len(batch)) {
			size = minBatch
		}
	}
	if db.late.count() <= shortWork {
		return nil
	}
	return db.storeSums(ctx)
}
