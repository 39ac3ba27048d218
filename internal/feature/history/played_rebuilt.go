package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
)

// A Rebuild leaves some states uncorrected, such as that of an undo. Applying today's rules to one
// gives a state that is neither played nor corrected, so a read takes it from a Correction instead.

// CheckAndCorrect is like [CheckPast], but also corrects s if a Rebuild explains its difference.
func CheckAndCorrect(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) error {
	span, err := checkPast(ctx, db, k, id, s)
	if err != nil || span.rebuiltAt == 0 || s.FirstApplied == 0 {
		return err
	}
	past := correctedPast{log: db.LogOf(k, id), seen: s.LogVersion()}
	r := k.NewReplay(id)
	if err := past.seek(ctx, &r, s.Seq, span.rebuiltAt); err != nil {
		return err
	}
	s.State = r.State
	s.Agreement = core.Agreement{}
	return nil
}

// A correctedPast computes corrected states of a machine in ascending order, with a single replay.
type correctedPast struct {
	log        core.StoredLog
	seen       core.LogVersion
	correction *Correction // nil until it is needed
	incomplete bool        // a compaction has removed records that the correction needs
}

// seek sets r to the corrected state after record seq, which precedes the Rebuild in record rebuiltAt.
func (p *correctedPast) seek(ctx context.Context, r *core.Replay, seq, rebuiltAt uint64) error {
	k := p.log.Kind
	if err := p.replayTo(ctx, seq, rebuiltAt); err != nil {
		return p.log.Explain(ctx, p.seen, core.WrapEngineError(k, p.log.ID, err))
	}
	c := p.correction
	if p.incomplete {
		return p.log.Explain(ctx, p.seen, fmt.Errorf("%w: the state after record %d predates the Rebuild in record %d, and the records needed to recompute it have been removed%s",
			errs.ErrOtherRules, seq, rebuiltAt, archiving.UnarchiveAdvice(ctx, p.log, c.Head.Base)))
	}
	// A recorded past stays as it was played, so no corrected state continues it.
	if c.recordedBefore(seq) || c.Replay.Seq != seq {
		return p.log.Explain(ctx, p.seen, fmt.Errorf("%w: the state after record %d was not recorded, and follows one that Store.Rebuild has left as it was played: choose another point",
			errs.ErrOtherRules, seq))
	}
	enc, err := k.Encode(k.Value(c.Replay.State))
	if err != nil {
		return err
	}
	err = r.Begin(seq, enc)
	r.FirstApplied = seq // It is not a stored state.
	return err
}

func (p *correctedPast) replayTo(ctx context.Context, seq, rebuiltAt uint64) error {
	if p.correction != nil {
		return p.correction.continueTo(ctx, p.log, seq)
	}
	p.correction = &Correction{Kind: p.log.Kind, ID: p.log.ID, trusted: p.log.Outcomes()}
	if err := p.correction.ReadLog(ctx, p.log); err != nil {
		return err
	}
	if p.correction.Head.Base > 0 {
		trial := Correction{Kind: p.log.Kind, ID: p.log.ID, trusted: p.log.Outcomes()}
		if err := trial.ReadLog(ctx, p.log); err != nil {
			return err
		}
		err := trial.ReplayTo(ctx, p.log, rebuiltAt)
		if err != nil && !core.IsProgramError(err) {
			return err
		}
		p.incomplete = err != nil || trial.Stale
	}
	return p.correction.ReplayTo(ctx, p.log, seq)
}
