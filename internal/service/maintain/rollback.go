package maintain

import (
	"cmp"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/run/parallel"
)

const correctWorkers = 16 // machines that are corrected concurrently, so that they share commits

// CorrectPhases recomputes the stored phases of the machines that a newer build has rolled back to
// this version, or that were imported without the game's type. The newer build may have stored its
// own names for the phases. That matters because lists, counts, timers and retention read the phase
// from the head, without loading the state.
//
// It is called at every start after a rollback. A large kind records up to which position the work
// is done, so that it need not read all heads again.
func (k *Kind) CorrectPhases(ctx context.Context) error {
	var first error
	p := k.pass(nil, func(ctx context.Context, ids []string) error {
		return parallel.Do(ctx, correctWorkers, len(ids), func(i int) (struct{}, error) {
			return struct{}{}, k.machines.Correct(ctx, ids[i])
		}, func(_ int, _ struct{}, err error) error {
			first = cmp.Or(first, err)
			return k.of.env.Catalog.Writable()
		})
	})
	p.Select = k.machines.RolledBack
	last, err := p.Catalog.LastPosition(ctx)
	if err != nil {
		return err
	}
	complete, err := k.correctWritten(ctx, p, last)
	if err == nil && !complete {
		err = p.Sweep(ctx, "", nil)
	}
	if err = errors.Join(err, first); err != nil {
		return err
	}
	return k.SetCorrected(ctx, last)
}

// correctWritten visits the machines that were written since the last correction, if that is less
// work than a sweep. It reports whether it has found them all.
func (k *Kind) correctWritten(ctx context.Context, p *Pass, last uint64) (complete bool, err error) {
	progress, err := k.Progress(ctx)
	done := progress.Corrected
	if err != nil || done.Version != k.Version || done.Pos > last || last == 0 {
		return false, err
	}
	if machines, err := k.Count(ctx); err != nil || last-done.Pos > uint64(machines) {
		return false, err
	}
	// A feed without gaps names every written machine, even if the kind keeps no events.
	w, err := k.WrittenBetween(ctx, done.Pos, last)
	if err != nil || !w.Complete {
		return false, err
	}
	return true, p.visitIDs(ctx, w.IDs)
}
