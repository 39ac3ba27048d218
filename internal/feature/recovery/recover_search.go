package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// search finds the state to restore and fills in the report. It tries To, then each point in Else,
// and then, if allowed, the longest valid prefix. If all of them fail, it returns the error for To.
func (r *recoverer) search(ctx context.Context) (*core.RebuiltState, error) {
	var first error
	var best *core.RebuiltState
	for _, p := range append([]history.Point{r.opt.To}, r.opt.Else...) {
		state, prefix, err := r.rebuildAt(ctx, p)
		if err == nil {
			return state, nil
		}
		if core.IsOutage(err) { // It does not show that the point is out of reach.
			return nil, err
		}
		if first == nil {
			first = err
		}
		best = core.Furthest(best, prefix)
	}
	if !r.opt.Partial || ctx.Err() != nil { // An interrupted attempt does not prove a loss.
		return nil, first
	}
	if r.opt.To.What != history.PointLatest {
		if _, _, _, err := r.db.Rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay); err == nil {
			// Nothing needs to be discarded.
			return nil, first
		} else if core.IsOutage(err) {
			return nil, err
		}
	}
	var err error
	if best == nil && core.IsDamagedHead(first) {
		best, err = r.rebuildWithoutHead(ctx)
	} else {
		best, err = r.db.LongestValid(ctx, r.kind, r.id, r.opt.MaxReplay, best)
	}
	if core.IsOutage(err) {
		return nil, err
	}
	if err != nil {
		return nil, errors.Join(first, err)
	}
	if best == nil || best.State == nil || best.Head.Deleted {
		return nil, first
	}
	r.report(report.Partial, best)
	return best, r.partial(ctx, best, first)
}

// rebuildAt rebuilds the state at a point, and records the outcome in the report. On failure, it
// returns an error and, as best, the latest state that the replay reached.
func (r *recoverer) rebuildAt(ctx context.Context, p history.Point) (state, best *core.RebuiltState, err error) {
	p.Recovering = true
	state, best, tried, err := history.RebuildAt(ctx, r.db, r.kind, r.id, p, r.opt.MaxReplay)
	r.rep.Tried = append(r.rep.Tried, tried...)
	if err == nil && state.Head.Deleted {
		err = fmt.Errorf("%w: the machine is deleted at the target point (%s)", savepoint.ErrDeleted, p)
	}
	if err != nil {
		return nil, best, history.ExplainRejected(ctx, r.db, r.kind, r.id, p, err)
	}
	if err := r.checkChosen(ctx, state); err != nil {
		return nil, nil, err
	}
	status := report.Restored
	fromSnapshotOrStart := state.Source != record.SourceReplaced && state.ExternalSource() == ""
	if p.What == history.PointLatest && (len(tried) == 0 || fromSnapshotOrStart) {
		status = report.Healthy // An older snapshot gives the same state, so it also counts.
	}
	r.report(status, state)
	return state, best, nil
}

// checkChosen refuses a past state that is not what was played, unless the machine cannot be
// loaded. Any state is then better than none.
func (r *recoverer) checkChosen(ctx context.Context, s *core.RebuiltState) error {
	if (s.FirstApplied == 0 && s.TailEnd == 0) || s.Seq == s.Stored.Seq {
		return nil
	}
	_, err := r.db.RebuildUnchecked(ctx, r.kind, r.id, s.Stored.Seq)
	r.unloadable = core.IsUnreadable(err)
	if r.unloadable {
		return nil
	}
	if err != nil {
		return err
	}
	return history.CheckPast(ctx, r.db, r.kind, r.id, s)
}

// report adds the state that the recovery has found to the report.
func (r *recoverer) report(status report.Status, s *core.RebuiltState) {
	rep := r.rep
	rep.Status = status
	rep.Source = s.Source
	rep.From = s.From
	rep.Seq = s.Seq
	rep.Replayed = s.Replayed
	rep.Head = s.Stored.Seq
	rep.Time = core.TimeOf(s.Head.Updated)
}

// rebuildWithoutHead rebuilds a machine whose head is corrupt. It returns the latest state that can
// be rebuilt from the snapshots and records, with a new head derived from them, or nil if there is
// none. Records missing at the end of the log cannot be detected, because only the head held their
// count and digest. If the replay stops for a reason other than corruption, such as MaxReplay,
// rebuildWithoutHead returns an error, because the remaining records are intact.
func (r *recoverer) rebuildWithoutHead(ctx context.Context) (*core.RebuiltState, error) {
	log := r.db.LogOf(r.kind, r.id)
	top, err := log.End(ctx)
	if err != nil || top == 0 {
		return nil, err
	}
	best, tried, err := r.db.RebuildWithoutHead(ctx, r.kind, r.id, top, r.opt.MaxReplay)
	r.rep.Tried = append(r.rep.Tried, tried...)
	if best != nil && err == nil {
		best.Latest = best.Head
		best.Latest.Base, best.Latest.Gaps, err = r.logFacts(ctx, log, top)
		return best, err
	}
	return nil, err
}

// logFacts reconstructs two fields of the head from the machine's snapshots and records: the base,
// and the gaps that earlier recoveries left.
func (r *recoverer) logFacts(ctx context.Context, log core.StoredLog, top uint64) (base uint64, gaps []record.Gap, err error) {
	if !savepoint.KeepsEvents(r.kind.Strategy) {
		return top, nil, nil
	}
	_, err = log.Walk(ctx, log.All().DespiteHead(), func(e *machinelog.Entry) error {
		if e.Snapshot != nil && e.Snapshot.Pinned {
			base = max(base, e.Seq)
		} else if rep, ok := history.RestoredBy(e); ok && rep.LostTo > 0 {
			gaps = append(gaps, record.Gap{From: rep.LostFrom, To: rep.LostTo})
		}
		return nil
	})
	return base, gaps, err
}

// partial records in the report that the machine is rolled back to s, the end of its longest valid
// prefix, if the options allow that. why is the reason that the latest state cannot be rebuilt.
func (r *recoverer) partial(ctx context.Context, s *core.RebuiltState, why error) error {
	top := s.Stored.Seq
	later, err := r.laterRecords(ctx, s)
	if err != nil {
		return err
	}
	if later.intact > 0 && later.damaged != s.Seq+1 && !r.opt.TakeBack {
		return &savepoint.LossError{
			Kind:    r.kind.Name,
			ID:      r.id,
			From:    s.Seq + 1,
			To:      top,
			Records: later.intact,
			Why:     why,
		}
	}
	wasFinished := r.kind.Final[s.Latest.Phase] || later.finishes // The head may be corrupt.
	r.lostResult = wasFinished && s.Seq < top
	r.rep.TakenBack = later.intact
	if later.damaged > 0 {
		r.rep.LostFrom, r.rep.LostTo = later.damaged, top
	}
	return nil
}

// laterRecords summarizes the records after the state that a partial recovery restores.
type laterRecords struct {
	intact   int    // records that can be read
	damaged  uint64 // the first one that cannot; 0 = none
	finishes bool   // the last intact one leads to a final phase
}

// laterRecords counts the intact records after s, and finds the first corrupt one.
func (r *recoverer) laterRecords(ctx context.Context, s *core.RebuiltState) (l laterRecords, err error) {
	log := r.db.LogOf(r.kind, r.id)
	recorded := s.Recorded()
	records := machinelog.Records(s.Seq, s.Stored.Seq).Complete().DespiteHead()
	_, err = log.Walk(ctx, records, func(e *machinelog.Entry) error {
		damage := e.Err
		if l.damaged == 0 { // After that record, no delta can be checked.
			recorded, damage = log.RecordedAt(e, recorded)
		}
		if damage == nil {
			l.intact++
			l.finishes = r.kind.Final[e.Record.To]
		} else if l.damaged == 0 {
			l.damaged = e.Seq
		}
		return nil
	})
	return l, err
}
