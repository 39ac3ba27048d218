package closing

import (
	"cmp"
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/threshold"
)

const (
	prepareLimit = time.Minute // for all rounds together
	earlyStores  = 2           // saves of a machine's unsaved writes; more would displace older ones under SnapshotPolicy.Keep

	// Prepare works in rounds, each of which stores the machines that have something pending.
	// A round queues the machines in batches, so that a player's move has to wait for at most one
	// batch. Each batch costs a wait for the disk, so the batch size grows from minBatch to
	// maxBatch as long as no moves arrive.
	minBatch, maxBatch = 64, 4096

	// The work of a round is measured in units: each machine counts as one unit, plus one for each
	// workBytes of its encoded state.
	workBytes = 16 << 10
)

var shortWork = threshold.New("savepoint.shortWork", 32, 1) // this many units or fewer are not worth a round

// Prepare is the first stage of Shutdown. It stores pending writes, snapshots and digests in
// rounds, while the database remains fully usable. It takes at most half of the time that ctx has
// left. err is only for errors that the rest of Shutdown would not run into again, and unstored
// says why a machine may lack its snapshot. leaving is nil unless another server waits to take
// over.
func Prepare(ctx context.Context, db *core.DB, leaving *succession.Leaving) (unstored, err error) {
	ctx, cancel := withHalf(ctx, prepareLimit)
	defer cancel()
	if db.Writable() != nil {
		return nil, nil
	}
	unstored = coverTails(ctx, db)
	if ctx.Err() != nil {
		return unstored, nil
	}
	p := preparation{
		db:       db,
		leaving:  leaving,
		thorough: leaving != nil && leaving.NewRules,
		stores:   map[*core.Machine]int{},
	}
	err = db.Tasks.Await(ctx, "prepare to close", p.run)
	if p.thorough { // It can still be canceled without a pause.
		unstored = cmp.Or(unstored, err)
	}
	if err == nil {
		err = db.Tasks.Await(ctx, "shorten the pause", p.shortenPause)
	}
	if ctx.Err() != nil { // A checkpoint cannot be canceled.
		err = nil
	}
	return unstored, err
}

// A preparation holds the state of one call of Prepare.
type preparation struct {
	db       *core.DB
	leaving  *succession.Leaving   // not nil if a successor is waiting, so that even short work is worth doing early
	thorough bool                  // the successor needs the snapshots, so a failure to store them must show early
	stores   map[*core.Machine]int // how many rounds have included a machine

	journaled int // records that were written during the last checkpoint
}

// run stores the machines that are due, in rounds.
func (p *preparation) run(ctx context.Context) error {
	var due backlog
	for first := true; ctx.Err() == nil; first = false {
		machines, work := p.due()
		last := !due.worthRound(work)
		if last && !first {
			break
		}
		if last && !p.thorough { // Skip the machines, but still prepare the file, whose journal may be long.
			machines = nil
		}
		if err := p.storeMachines(ctx, machines); err != nil {
			return err
		}
		if err := p.prepareFile(ctx); err != nil {
			return err
		}
		p.db.Log.Debug("stored a round of final snapshots", "machines", len(machines))
	}
	return nil
}

// shortenPause does the work that only saves time. Moves of recorded machines make no machine due,
// so run ends although Close would still have to checkpoint them. shortenPause repeats the
// checkpoint for a successor's sake, unless machines become due in the meantime.
func (p *preparation) shortenPause(ctx context.Context) error {
	var journal backlog
	for p.leaving != nil && ctx.Err() == nil && journal.worthRound(p.journaled) {
		if _, work := p.due(); work > shortWork {
			break
		}
		if err := p.prepareFile(ctx); err != nil {
			return err
		}
		p.db.Log.Debug("repeated the checkpoint before the handover")
	}
	// This comes last, so that a successor has little to catch up on.
	if p.leaving != nil || len(p.stores) > 0 {
		_ = p.db.Catalog.Store(ctx) // A failure costs only time.
	}
	return nil
}

// prepareFile lets the file do part of its Close in advance, which is mainly a checkpoint.
func (p *preparation) prepareFile(ctx context.Context) error {
	file := p.db.FileEngine()
	if file == nil {
		return nil
	}
	before := p.db.Catalog.Writes()
	err := file.Prepare(ctx, p.leaving != nil)
	if p.leaving != nil && p.leaving.Checkpointed != nil {
		p.leaving.Checkpointed()
	}
	p.journaled = int(p.db.Catalog.Writes() - before)
	return err
}

// A backlog follows one sort of work from round to round.
type backlog struct {
	previous int // the work before the previous round; 0 before the first
}

// worthRound reports whether the work that remains is worth another round. It is not if there is
// little of it, or if the previous round has failed to reduce it by a quarter. The second condition
// ensures that the rounds end even if writers keep adding work.
func (b *backlog) worthRound(work int) bool {
	shrank := b.previous == 0 || 4*work <= 3*b.previous
	b.previous = max(1, work)
	return work > shortWork && shrank
}

// due returns the machines that the next round has to store, omitting those that are in use. It
// also returns the amount of work in that round (see workBytes), including the evicted machines.
func (p *preparation) due() (machines []*core.Machine, work int) {
	p.db.EachDueAtClose(func(m *core.Machine, unsaved bool, size int) {
		if !unsaved || p.stores[m] < earlyStores {
			machines = append(machines, m)
			work += 1 + size/workBytes
		}
	})
	return machines, work + max(p.db.LateSums(), evictedTails(p.db))
}

// storeMachines stores the unsaved writes of the given machines and the snapshots that are due at
// Close, in batches. It then stores the snapshots and digests of evicted machines, unless there are
// only a few.
func (p *preparation) storeMachines(ctx context.Context, machines []*core.Machine) error {
	db := p.db
	for size := minBatch; len(machines) > 0; {
		batch := machines[:min(size, len(machines))]
		writes := db.Catalog.Writes()
		machines = machines[len(batch):]
		// Shutdown flushes again later and reports a failed write then. The error must be returned
		// here only if it has stopped the database.
		if err := db.FlushMachines(ctx, batch); err != nil && db.Writable() != nil {
			return err
		}
		if err := db.StoreAtClose(ctx, batch); err != nil {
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
	if db.LateSums() <= shortWork {
		return nil
	}
	return db.StoreSums(ctx)
}
