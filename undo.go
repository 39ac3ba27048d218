package savepoint

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/report"
)

// revert adds a record to a draft with the state that the machine had at a point. The
// draft's own records are not stored yet, so they belong to no point.
func revert(ctx context.Context, d *draft, p Point) error {
	start, m, k := time.Now(), d.m, d.m.kind
	if m.seq == 0 {
		return notFoundError(m)
	}
	if err := m.awaitQueued(ctx); err != nil {
		return err
	}
	if m.failed.Load() {
		return errEarlierFailed
	}
	at, seq := p, uint64(0)
	switch p.what {
	case pointLatest:
		at = AtSeq(m.seq)
	case pointBeforeLast, pointBeforeUndo:
		r := &pointReader{db: d.db, storedLog: d.db.logOf(k, m.id), point: p, draft: d}
		found, stored, err := r.undone(ctx)
		if err != nil {
			return err
		}
		at, seq = AtSeq(stored), found
	}
	s, err := d.stateAt(ctx, at)
	if err == nil && s.head.Deleted {
		err = ErrDeleted
	}
	if err == nil {
		err = k.checkSaved(s.st)
	}
	if err != nil {
		return err
	}
	if err := d.migrate(); err != nil {
		return err
	}
	enc, err := k.encode(k.value(s.st))
	if err != nil {
		return err
	}
	return addRestored(d, enc, &report.Recover{Kind: k.name, ID: m.id, To: p.storedText(), Status: report.Restored, Source: s.source, From: s.from,
		Seq: max(seq, s.seq), Time: stored(s.head.Updated), Head: m.seq, Restored: d.seq + 1, Replayed: s.replayed,
		Reason: d.opt.because, Took: time.Since(start)})
}

// stateAt returns the state at a point for a draft. Under SnapshotOnly the latest writes of Go may
// exist only in memory; the result is the same as if they had just been stored.
func (d *draft) stateAt(ctx context.Context, p Point) (*rebuiltState, error) {
	m := d.m
	if m.unsaved == nil {
		return d.db.reach(ctx, m.kind, m.id, p)
	}
	bySeq := p.what == pointSeq || p.what == pointSnapshot
	if bySeq && p.seq == m.seq || p.what == pointTime && micros(p.at) >= m.h.Updated {
		r, err := m.replayed()
		if err != nil {
			return nil, err
		}
		return &rebuiltState{seq: m.seq, head: m.h, st: r.st, source: record.SourceSnapshot, from: m.seq}, nil
	}
	notKept := fmt.Errorf("%w: the states between %d and %d were not kept", ErrNoPoint, m.queued, m.seq)
	if m.queued == 0 {
		return nil, notKept
	}
	s, err := d.db.reach(ctx, m.kind, m.id, p)
	if err == nil && p.what == pointTime && s.seq == m.queued && m.seq > m.queued+1 {
		return nil, notKept
	}
	return s, err
}

// beforeLast returns the seq before the latest event that was not taken back.
func (r *pointReader) beforeLast(ctx context.Context) (uint64, error) {
	for seq := r.newest(); seq > r.head.Base; {
		env, rep, err := r.record(ctx, seq)
		switch {
		case err != nil:
			return 0, err
		case rep != nil:
			seq = min(rep.Seq, seq-1)
		case isMaintenance(&env):
			seq = previous(seq, &env)
		case env.Name[0] == '_' && env.Reason != reasonSaved:
			return 0, r.noPoint(fmt.Sprintf("record %d is no event", seq))
		default:
			return seq - 1, nil
		}
	}
	return 0, r.noPoint("the log has no event before it")
}

// beforeUndo returns the seq before the latest record of an undo that was not taken back.
func (r *pointReader) beforeUndo(ctx context.Context) (uint64, error) {
	for seq := r.newest(); seq > r.head.Base; {
		env, rep, err := r.record(ctx, seq)
		switch {
		case err != nil:
			return 0, err
		case rep != nil && rep.To == record.PointBeforeLast:
			return seq - 1, nil
		case rep != nil && rep.To == record.PointBeforeUndo: // it has taken back the record after rep.Seq
			seq = min(rep.Seq, seq-1)
		case isMaintenance(&env):
			seq = previous(seq, &env)
		default:
			return 0, r.noPoint(fmt.Sprintf("record %d is newer than any undo", seq))
		}
	}
	return 0, r.noPoint("the log has no undo")
}

// undone returns the seq to which an undo or a redo returns, and the seq of a stored record with
// the same state. They can differ because the draft's own records are not stored yet.
func (r *pointReader) undone(ctx context.Context) (seq, stored uint64, err error) {
	if m := r.draft.m; m.unsaved != nil { // as if these writes had just been stored
		r.top, r.head = m.seq, m.h
		r.head.Base = m.seq
	} else if err = r.loadHead(ctx); err != nil {
		return 0, 0, err
	}
	if r.point.what == pointBeforeLast {
		seq, err = r.beforeLast(ctx)
	} else {
		seq, err = r.beforeUndo(ctx)
	}
	for stored = seq; err == nil && stored > r.draft.m.seq; {
		var env record.Envelope
		var rep *report.Recover
		env, rep, err = r.record(ctx, stored)
		switch {
		case err != nil:
		case rep != nil:
			stored = min(rep.Seq, stored-1)
		case isMaintenance(&env):
			stored--
		default:
			err = r.noPoint("it is among the events of this Update, which are not stored yet")
		}
	}
	return seq, stored, err
}

// previous returns the record at which the search for an undo or a redo continues from record
// seq, which is no move. After a rollback with Restore, the records in between no longer count.
func previous(seq uint64, e *record.Envelope) uint64 {
	if restored, ok := restoredSeq(e); ok {
		return min(restored, seq-1)
	}
	return seq - 1
}

// isMaintenance reports whether a record is maintenance, which undo and redo skip.
func isMaintenance(e *record.Envelope) bool {
	return e.Name == markedName || e.Name == replacedName && (e.Reason == reasonMigrated || e.Reason == reasonRebuilt)
}

// newest returns the seq of the latest record, including the records in the point's draft.
func (r *pointReader) newest() uint64 {
	if r.draft != nil {
		return r.draft.seq
	}
	return r.top
}

// record returns a record without its payload, and its report if a recovery or a RevertTo has made it.
func (r *pointReader) record(ctx context.Context, seq uint64) (env record.Envelope, rep *report.Recover, err error) {
	pos := uint64(0)
	if d := r.draft; d != nil && seq > d.m.seq {
		err, pos = env.Parse(d.made.records[seq-d.m.seq-1], nil), seq
	} else if env, pos, err = r.Record(ctx, seq); err == nil && pos == 0 {
		err = r.lostBetween(seq, seq)
	}
	if err != nil {
		return env, nil, wrapEngineError(r.kind, r.id, err)
	}
	if env.Name == replacedName && env.Reason == reasonRestored {
		made, err := reportOf(&env)
		if err != nil {
			return env, nil, corrupt(r.kind, r.id, "event", seq, err)
		}
		rep = &made
	}
	return env, rep, nil
}
