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
		leaving:  leaving != nil,
		thorough: leaving != nil && leaving.NewRules,
		stores:   map[*core.Machine]int{},
	}
	err = db.Tasks.Await(ctx, "prepare to close", p.run)
	if p.thorough { // It can still be canceled without a pause.
		unstored = cmp.Or(unstored, err)
	}
	if ctx.Err() != nil { // A checkpoint cannot be canceled.
		err = nil
	}
	return unstored, err
}

// A preparation holds the state of one call of Prepare.
type preparation struct {
	db       *core.DB
	leaving  bool                  // a successor is waiting, so even short work is worth doing early
	thorough bool                  // the successor needs the snapshots, so a failure to store them must show early
	stores   map[*core.Machine]int // how many rounds have included a machine
}

// run repeats rounds for as long as they reduce what is left for the rest of Shutdown: the machines
// that are due, and, if a successor is waiting, the journal. A recorded machine is never due, but
// its moves still need a checkpoint.
func (p *preparation) run(ctx context.Context) error {
	var due, journal backlog
	var journaled int // records that were written during the last checkpoint
	for round := 1; ctx.Err() == nil; round++ {
		machines, work := p.due()
		forMachines := due.worthRound(work)
		forJournal := round == 1 || journal.worthRound(journaled)
		if !forMachines && !forJournal {
			break
		}
		if round == 1 && !forMachines && !p.thorough {
			machines = nil // Only the file needs preparing, because its journal may be long.
		}
		if err := p.storeMachines(ctx, machines); err != nil {
			return err
		}
		var err error
		if journaled, err = p.prepareFile(ctx); err != nil {
			return err
		}
		p.db.Log.Debug("stored a round of final snapshots", "round", round, "machines", len(machines))
	}
	// This comes last, so that a successor has little to catch up on.
	if p.leaving || len(p.stores) > 0 {
		_ = p.db.Catalog.Store(ctx) // A failure costs only time.
	}
	return nil
}

// prepareFile lets the file do part of its Close in advance. If a successor is waiting, it returns
// the number of records that were written in the meantime.
func (p *preparation) prepareFile(ctx context.Context) (journaled int, err error) {
	file := p.db.FileEngine()
	if file == nil {
		return 0, nil
	}
	before := p.db.Catalog.Writes()
	if err := file.Prepare(ctx, p.leaving); err != nil || !p.leaving {
		return 0, err
	}
	return int(p.db.Catalog.Writes() - before), nil
}

// A backlog follows one sort of work from round to round.
type backlog struct {
	previous int  // the work before the previous round; 0 before the first
	stalled  bool // worthRound has returned false
}

// worthRound reports whether the work that remains is worth another round. It is not if there is
// little of it, or once a round has failed to reduce it by a quarter. The second condition ensures
// that the rounds end even if writers keep adding work.
func (b *backlog) worthRound(work int) bool {
	shrank := b.previous == 0 || work <= b.previous-b.previous/4
	b.previous = work
	b.stalled = b.stalled || work <= shortWork || !shrank
	return !b.stalled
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
