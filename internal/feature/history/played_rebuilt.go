package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
)

// A Rebuild leaves some states uncorrected, such as that of an undo. Applying today's rules to one
// gives a state that is neither played nor corrected, so a read takes it from a Correction instead.

// checkForReader is like [CheckPast], but also corrects s if a Rebuild explains its difference.
func checkForReader(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.RebuiltState) error {
	span, err := checkPast(ctx, db, k, id, s)
	if err != nil || !span.rebuilt || s.FirstApplied == 0 {
		return err
	}
	past := correctedPast{log: db.LogOf(k, id), seen: s.LogVersion()}
	r := k.NewReplay(id)
	if err := past.seek(ctx, &r, s.Seq); err != nil {
		return err
	}
	s.State = r.State
	return nil
}

// A correctedPast computes corrected states of a machine in ascending order, with a single replay.
type correctedPast struct {
	log        core.StoredLog
	seen       core.LogVersion
	correction *Correction // nil until it is needed
}

// seek sets r to the corrected state after record seq.
func (p *correctedPast) seek(ctx context.Context, r *core.Replay, seq uint64) error {
	k := p.log.Kind
	if err := p.replayTo(ctx, seq); err != nil {
		return p.log.Explain(ctx, p.seen, core.WrapEngineError(k, p.log.ID, err))
	}
	c := p.correction
	// A recorded past stays as it was played, so no corrected state continues it.
	if c.recordedBefore(seq) || c.Replay.Seq != seq {
		return p.log.Explain(ctx, p.seen, fmt.Errorf("%w: the state after record %d was not recorded, and follows one that Store.Rebuild has left as it was played: choose another point",
			core.ErrOtherRules, seq))
	}
	enc, err := k.Encode(k.Value(c.Replay.State))
	if err != nil {
		return err
	}
	err = r.Begin(seq, enc)
	r.FirstApplied = seq // It is not a stored state.
	return err
}

func (p *correctedPast) replayTo(ctx context.Context, seq uint64) error {
	if p.correction != nil {
		return p.correction.continueTo(ctx, p.log, seq)
	}
	p.correction = &Correction{Kind: p.log.Kind, ID: p.log.ID, trusted: p.log.Outcomes()}
	if err := p.correction.ReadLog(ctx, p.log); err != nil {
		return err
	}
	return p.correction.ReplayTo(ctx, p.log, seq)
}
