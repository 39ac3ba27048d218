package savepoint

import (
	"context"
	"math"
	"time"
)

// Shutdown does its slow work in rounds while writes still succeed. Each round stores what was
// written during the previous one, so little is left when Shutdown starts to reject writes.

const (
	prepareLimit = time.Minute // for all rounds together
	earlyStores  = 2           // per machine; more would push its older snapshots out of the policy's Keep

	// Machines are queued in batches, so that a move waits behind only one of them. Each batch
	// waits for the disk, so they grow while no moves arrive.
	minBatch, maxBatch = 64, 4096

	// Work is counted in machines. A state counts once more for each workBytes of its size.
	workBytes = 16 << 10
	shortWork = 32 // not worth a round
)

// prepareClose runs the rounds, for at most half of the time that ctx has left. It returns only
// errors that the rest of Shutdown would not find again. The database remains fully usable.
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
	ended := make(chan error, 1)
	db.tasks.Go(func() { ended <- p.run(ctx) }) // A checkpoint cannot be canceled.
	select {
	case err := <-ended:
		if ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return nil
}

// A preparation is one call of prepareClose.
type preparation struct {
	db      *DB
	leaving bool             // a successor is waiting, so even short work is worth doing early
	stores  map[*machine]int // how many rounds have included a machine
}

// run repeats rounds until the remaining work is short or no longer halves. Because it must halve,
// writers cannot keep the rounds going.
func (p *preparation) run(ctx context.Context) error {
	for before, first := math.MaxInt, true; ctx.Err() == nil; first = false {
		machines, work := p.due()
		last := work <= shortWork || work > before/2
		if last && !first {
			break
		}
		if last { // The journal may be long all the same.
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
		if !last || p.leaving {
			_ = p.db.storeUpkeep(ctx) // A failure costs only time.
		}
		before = work
	}
	return nil
}

// due returns the machines for the next round, and the work that they and the late digests amount
// to. It omits machines that are in use.
func (p *preparation) due() (machines []*machine, work int) {
	for _, m := range p.db.cache.machines() {
		if !m.tryAcquire() {
			continue
		}
		if (m.unsaved != nil || dueAtClose(m)) && p.stores[m] < earlyStores {
			machines, work = append(machines, m), work+1+len(m.encoded.state)/workBytes
		}
		m.release()
	}
	return machines, work + p.db.late.count()
}

// storeMachines stores the unsaved writes and closing snapshots of machines, and the late digests.
func (p *preparation) storeMachines(ctx context.Context, machines []*machine) error {
	db := p.db
	for size := minBatch; len(machines) > 0; {
		batch, writes := machines[:min(size, len(machines))], db.upkeep.writes.Load()
		machines = machines[len(batch):]
		// The last flush reports a failed write, unless that write has stopped the database.
		if err := db.flushMachines(ctx, batch); err != nil && db.writable() != nil {
			return err
		}
		if err := db.lastSnapshots(ctx, batch); err != nil {
			return err
		}
		for _, m := range batch {
			p.stores[m]++
		}
		if size = min(2*size, maxBatch); db.upkeep.writes.Load()-writes > int64(len(batch)) {
			size = minBatch
		}
	}
	if db.late.count() <= shortWork {
		return nil
	}
	return db.storeSums(ctx)
}
