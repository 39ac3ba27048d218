package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// search finds the state to restore and fills in the report. It tries To, then each point in Else,
// and then, if allowed, the longest valid prefix. If all of them fail, it returns the error for To.
func (r *recoverer) search(ctx context.Context, m *core.Machine) (*core.LoadedState, error) {
	var first error
	var best *core.LoadedState
	for _, p := range append([]history.Point{r.opt.To}, r.opt.Else...) {
		state, prefix, err := r.readAt(ctx, p)
		if err == nil {
			if err = r.prepare(ctx, m, state); !errors.Is(err, savepoint.ErrIllegal) {
				return state, err
			}
		}
		if core.IsOutage(err) { // It does not show that the point is out of reach.
			return nil, err
		}
		if first == nil {
			first, r.intact = err, !core.IsDamaged(err)
		}
		best = core.Furthest(best, prefix)
	}
	if !r.opt.Partial || ctx.Err() != nil { // An interrupted attempt does not prove a loss.
		return nil, first
	}
	if r.opt.To.What != history.PointLatest {
		if _, err := r.db.ReadState(ctx, r.query(engine.All, core.Unchecked)); err == nil {
			// Nothing needs to be discarded.
			return nil, first
		} else if core.IsOutage(err) {
			return nil, err
		}
	}
	var err error
	if best == nil && core.IsDamagedHead(first) {
		best, err = r.readWithoutHead(ctx)
	} else {
		best, err = r.lastValid(ctx, best, 0)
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
	if err := r.partial(ctx, best, first); err != nil {
		return nil, err
	}
	return best, r.prepare(ctx, m, best)
}

// prepare corrects s, the state that the report describes, and checks that it may be restored.
func (r *recoverer) prepare(ctx context.Context, m *core.Machine, s *core.LoadedState) error {
	healthy := r.rep.Status == report.Healthy
	if !healthy && r.rep.LostTo == 0 {
		// With Partial, the only valid state may be the empty one before the first save.
		if err := r.kind.CheckSaved(s.State); err != nil {
			return err
		}
	}
	if want, have := r.opt.IfSeq, s.Stored.Seq; want != 0 && want != have {
		return &savepoint.ConflictError{Kind: r.kind.Name, ID: r.id, Want: want, Have: have}
	}
	if r.rep.Status == report.Partial || len(r.rep.Tried) > 0 || r.unloadable {
		history.LogUnconfirmed(ctx, r.db, r.kind, r.id, s)
	}
	if err := history.CorrectIfPossible(ctx, r.db, r.kind, r.id, s); err != nil || healthy {
		return err
	}
	return history.CheckReturn(ctx, newDraft(r.db, m, r.opt.Actor, r.opt.Reason), &s.Latest, s)
}

// query returns the query for the machine's state after record seq.
func (r *recoverer) query(seq uint64, mode core.ReadMode) core.StateQuery {
	return core.StateQuery{Address: r.kind.At(r.id), To: seq, Mode: mode, MaxReplay: r.opt.MaxReplay}
}

// lastValid returns the latest valid state at or before furthest. Either may be nil.
func (r *recoverer) lastValid(ctx context.Context, furthest *core.LoadedState, assumedSeq uint64) (*core.LoadedState, error) {
	if furthest == nil {
		return nil, nil
	}
	q := r.query(furthest.Seq, core.LastValid)
	q.AssumedSeq = assumedSeq
	res, err := r.db.ReadState(ctx, q)
	return res.LoadedState, err
}

// readAt reads the state at a point, and records the outcome in the report. On failure, it
// returns an error and, as best, the latest state that the replay reached.
func (r *recoverer) readAt(ctx context.Context, p history.Point) (state, best *core.LoadedState, err error) {
	p.Recovering = true
	q := history.Query(r.db, r.kind.At(r.id), p, history.AsReplayed)
	q.MaxReplay = r.opt.MaxReplay
	res, err := r.db.ReadState(ctx, q)
	accepted := r.accept && errors.Is(err, errs.ErrContradicted)
	if accepted {
		q.Mode = core.Unchecked
		res, err = r.db.ReadState(ctx, q)
	}
	state, tried := res.LoadedState, res.Tried
	best = cmp.Or(state, res.Furthest)
	removedOnPurpose := errors.Is(err, savepoint.ErrNoPoint) || errors.Is(err, savepoint.ErrCompacted)
	if removedOnPurpose { // Nothing has failed, and Partial must not fall back on an older snapshot.
		best, tried = nil, nil
	}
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
	if p.What == history.PointLatest && !accepted && (len(tried) == 0 || fromSnapshotOrStart) {
		status = report.Healthy // An older snapshot gives the same state, so it also counts.
	}
	r.report(status, state)
	return state, best, nil
}

// checkChosen refuses a past state that is not what was played, unless the machine cannot be
// loaded. Any state is then better than none.
func (r *recoverer) checkChosen(ctx context.Context, s *core.LoadedState) error {
	if (s.FirstApplied == 0 && s.TailEnd == 0) || s.Seq == s.Stored.Seq {
		return nil
	}
	_, err := r.db.ReadState(ctx, core.StateQuery{Address: r.kind.At(r.id), To: s.Stored.Seq, Mode: core.Unchecked})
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
func (r *recoverer) report(status report.Status, s *core.LoadedState) {
	rep := r.rep
	rep.Status = status
	rep.Source = s.Source
	rep.From = s.From
	rep.Seq = s.Seq
	rep.Replayed = s.Replayed
	rep.Head = s.Stored.Seq
	rep.Time = core.TimeOf(s.Head.Updated)
}

// readWithoutHead reads a machine whose head is corrupt. It returns the latest state that can
// be computed from the snapshots and records, with a new head derived from them, or nil if there is
// none. Records missing at the end of the log cannot be detected, because only the head held their
// count and digest. If the replay stops for a reason other than corruption, such as MaxReplay,
// readWithoutHead returns an error, because the remaining records are intact.
func (r *recoverer) readWithoutHead(ctx context.Context) (*core.LoadedState, error) {
	log := r.db.LogOf(r.kind, r.id)
	top, err := log.End(ctx)
	if err != nil || top == 0 {
		return nil, err
	}
	q := r.query(top, core.FileOnly)
	q.AssumedSeq = top
	res, err := r.db.ReadState(ctx, q)
	for _, err := range []error{err, res.FullStateErr} {
		if err != nil && !core.IsDamaged(err) {
			return nil, err
		}
	}
	r.rep.Tried = append(r.rep.Tried, res.Tried...)
	best, err := r.lastValid(ctx, cmp.Or(res.LoadedState, res.Furthest), top)
	if best != nil && err == nil {
		best.Latest = best.Head
		err = log.RetryPruned(ctx, func() (err error) {
			best.Latest.Base, best.Latest.Gaps, err = r.logFacts(ctx, log, top)
			return err
		})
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
// prefix, if the options allow that. why is the reason that the latest state cannot be computed.
func (r *recoverer) partial(ctx context.Context, s *core.LoadedState, why error) error {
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
func (r *recoverer) laterRecords(ctx context.Context, s *core.LoadedState) (l laterRecords, err error) {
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
