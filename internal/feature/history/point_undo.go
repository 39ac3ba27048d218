package history

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// lastMove returns the latest record up to seq that is still in effect. It skips maintenance
// records, such as migrations, and whatever an undo or a recovery has reverted. If the search
// reaches the base of the log, it returns a seq at or before the base, and a zero env.
func (r *pointReader) lastMove(ctx context.Context, seq uint64) (_ uint64, env record.Envelope, _ error) {
	for seq > r.head.Base {
		env, rep, err := r.record(ctx, seq)
		switch {
		case err != nil:
			return 0, env, err
		case rep != nil:
			seq = min(rep.Seq, seq-1)
		case env.IsMaintenance():
			seq = previous(seq, &env)
		default:
			return seq, env, nil
		}
	}
	return seq, env, nil
}

// beforeLast returns the seq before the latest event that has not been reverted.
func (r *pointReader) beforeLast(ctx context.Context) (uint64, error) {
	seq, env, err := r.lastMove(ctx, r.latest())
	switch {
	case err != nil:
		return 0, err
	case seq <= r.head.Base:
		return 0, r.notInLog(ctx, "earlier event")
	case env.Reason == record.Forked:
		return 0, r.noPoint("the machine is a fork, and has no earlier moves of its own")
	case r.Kind.Patched != nil && slices.Contains(env.Tags, record.TagNewGame):
		return 0, r.noPoint(fmt.Sprintf("record %d is the first save of a new game", seq))
	case env.Name[0] == '_' && env.Reason != record.Saved:
		return 0, r.noPoint(fmt.Sprintf("record %d is not an event", seq))
	}
	return seq - 1, nil
}

// beforeUndo returns the seq before the latest undo record that has not been reverted.
func (r *pointReader) beforeUndo(ctx context.Context) (uint64, error) {
	for seq := r.latest(); seq > r.head.Base; {
		env, rep, err := r.record(ctx, seq)
		switch {
		case err != nil:
			return 0, err
		case rep != nil && savepoint.Origin(env.Origin) == savepoint.OriginRecovery && !r.point.Recovering:
			return 0, r.noPoint(fmt.Sprintf("record %d is a recovery, which only Recover can reverse", seq))
		case rep != nil && rep.To == record.PointBeforeLast:
			return seq - 1, nil
		case rep != nil && rep.To == record.PointBeforeUndo: // It has reverted the record after rep.Seq.
			seq = min(rep.Seq, seq-1)
		case env.IsMaintenance():
			seq = previous(seq, &env)
		default:
			return 0, r.noPoint(fmt.Sprintf("record %d is newer than any undo", seq))
		}
	}
	return 0, r.notInLog(ctx, "undo")
}

// notInLog returns the error for a search that has reached the base of the log.
func (r *pointReader) notInLog(ctx context.Context, what string) error {
	if r.head.Base > 0 && savepoint.KeepsEvents(r.Kind.Strategy) {
		what += archiving.UnarchiveAdvice(ctx, r.StoredLog, r.head.Base)
	}
	return r.noPoint("the log has no " + what)
}

// undone returns the seq to which an undo or a redo returns, and the seq of a stored record with
// the same state. They can differ because the draft's own records are not stored yet.
func (r *pointReader) undone(ctx context.Context) (seq, stored uint64, err error) {
	m := r.draft.Machine
	if _, unsaved := m.UnsavedAfter(); unsaved { // as if these writes had just been stored
		r.top, r.head = m.Seq, m.Head
		r.head.Base = m.Seq
	} else if err = r.loadHead(ctx); err != nil {
		return 0, 0, err
	}
	if r.point.What == PointBeforeLast {
		seq, err = r.beforeLast(ctx)
	} else {
		seq, err = r.beforeUndo(ctx)
	}
	for stored = seq; err == nil && stored > r.draft.Machine.Seq; {
		var env record.Envelope
		var rep *report.Recover
		env, rep, err = r.record(ctx, stored)
		switch {
		case err != nil:
		case rep != nil:
			stored = min(rep.Seq, stored-1)
		case env.IsMaintenance():
			stored--
		default:
			err = r.noPoint("the point is among the events of this Update, which are not stored yet")
		}
	}
	return seq, stored, err
}

// previous returns the seq at which the backward search for an undo or a redo continues after the
// maintenance record e, whose seq is given. That is normally seq-1. If e is a rollback with the
// option Restore, the search jumps to the record whose state was restored, because the records in
// between are no longer in effect.
func previous(seq uint64, e *record.Envelope) uint64 {
	if restored, ok := core.RestoredSeq(e); ok {
		return min(restored, seq-1)
	}
	return seq - 1
}

// latest returns the seq of the latest record, including the records in the point's draft.
func (r *pointReader) latest() uint64 {
	if r.draft != nil {
		return r.draft.Seq
	}
	return r.top
}

// record returns a record without its payload, and its report if a recovery or a RevertTo has made
// it.
func (r *pointReader) record(ctx context.Context, seq uint64) (env record.Envelope, rep *report.Recover, err error) {
	pos := uint64(0)
	if d := r.draft; d != nil && seq > d.Machine.Seq {
		err, pos = env.Parse(d.Record(seq), nil), seq
	} else if env, pos, err = r.Record(ctx, seq); err == nil && pos == 0 {
		err = r.lostBetween(seq, seq)
	}
	if err != nil {
		return env, nil, core.WrapEngineError(r.Kind, r.ID, err)
	}
	if env.Name == record.Replaced && env.Reason == record.Restored {
		made, err := ReportOf(&env)
		if err != nil {
			return env, nil, core.Corrupt(r.Kind, r.ID, "event", seq, err)
		}
		rep = &made
	}
	return env, rep, nil
}
