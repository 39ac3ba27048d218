package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

func RevertTo(b *core.Borrowed, p Point) error {
	if err := b.Usable(); err != nil {
		return err
	}
	if err := revert(b.Ctx, b.Draft, p); err != nil {
		return b.Fail(revertError(b.Draft, p, err))
	}
	return nil
}

// revertError describes why a draft cannot go back to a point.
func revertError(d *core.Draft, p Point, err error) error {
	err = fmt.Errorf("revert to %s: %w", p, err)
	switch k := d.Machine.Kind; {
	case nothingTo[p] == nil || !errors.Is(err, savepoint.ErrNoPoint) || !savepoint.KeepsEvents(k.Strategy):
		return err
	case errors.Is(err, core.ErrOtherRules):
		return savepoint.Refusal(k.Name, d.Machine.ID, "", errRulesInTheWay, err)
	default:
		return savepoint.Refusal(k.Name, d.Machine.ID, "", nothingTo[p], err)
	}
}

// errRulesInTheWay is the message for a player whose undo or redo would lead to other rules.
var errRulesInTheWay = errors.New("the game cannot return to that move, because the rules have changed")

// nothingTo holds the messages for a player who asks for an undo or a redo when none is possible.
var nothingTo = map[Point]error{BeforeLast(): errors.New("there is nothing to undo"), BeforeUndo(): errors.New("there is nothing to redo")}

// revert adds a record with the state that the machine had at a point.
func revert(ctx context.Context, d *core.Draft, p Point) error {
	start := time.Now()
	m := d.Machine
	k := d.Machine.Kind
	s, seq, err := revertTarget(ctx, d, p)
	if err == nil {
		err = d.Migrate()
	}
	if err != nil {
		return err
	}
	return AddRestored(ctx, d, s, &report.Recover{Kind: k.Name, ID: m.ID, To: p.StoredText(), Status: report.Restored, Source: s.Source, From: s.From,
		Seq: seq, Time: core.TimeOf(s.Head.Updated), Head: m.Seq, Restored: d.Seq + 1, Replayed: s.Replayed,
		Reason: d.Options.Because, Took: time.Since(start)})
}

// revertTarget returns the state that RevertTo restores for p, and the seq of the record after
// which the machine had that state. For an undo or a redo, that may be a record that the draft has
// added and that is not stored yet. The state is then read at a stored record that has the same
// state.
func revertTarget(ctx context.Context, d *core.Draft, p Point) (s *core.RebuiltState, seq uint64, err error) {
	m, k := d.Machine, d.Machine.Kind
	if m.Seq == 0 {
		return nil, 0, core.NotFoundError(m)
	}
	if err := m.AwaitStored(ctx); err != nil {
		return nil, 0, err
	}
	switch p.What {
	case PointLatest:
		p = AtSeq(m.Seq)
	case PointBeforeLast, PointBeforeUndo:
		var stored uint64
		if seq, stored, err = pointReaderOf(d, p).undone(ctx); err != nil {
			return nil, 0, err
		}
		p = AtSeq(stored)
	}
	if s, err = stateAt(ctx, d, p); err != nil {
		return nil, 0, err
	}
	if s.Head.Deleted {
		return nil, 0, savepoint.ErrDeleted
	}
	if err := correct(ctx, d.DB, k, m.ID, s); err != nil {
		return nil, 0, err
	}
	return s, max(seq, s.Seq), k.CheckSaved(s.State)
}

// pointReaderOf returns a reader that also sees the draft's records.
func pointReaderOf(d *core.Draft, p Point) *pointReader {
	return &pointReader{db: d.DB, StoredLog: d.DB.LogOf(d.Machine.Kind, d.Machine.ID), point: p, draft: d}
}

// stateAt returns the state of the draft's machine at a point. Under SnapshotOnly, the latest
// writes by Store.Go may exist only in memory; the result is the same as if they had just been
// stored.
func stateAt(ctx context.Context, d *core.Draft, p Point) (*core.RebuiltState, error) {
	m := d.Machine
	queued, unsaved := m.UnsavedAfter()
	if !unsaved {
		return reachPlayed(ctx, d.DB, m.Kind, m.ID, p)
	}
	bySeq := p.What == PointSeq || p.What == PointSnapshot
	atLatestSeq := bySeq && p.Seq == m.Seq
	sinceLatestWrite := p.What == PointTime && core.Micros(p.At) >= m.Head.Updated
	if atLatestSeq || sinceLatestWrite {
		r, err := m.Replayed()
		if err != nil {
			return nil, err
		}
		return &core.RebuiltState{Seq: m.Seq, Head: m.Head, State: r.State, Source: record.SourceSnapshot, From: m.Seq}, nil
	}
	notKept := fmt.Errorf("%w: the states between seq %d and seq %d were not kept, because SnapshotOnly does not store every state", savepoint.ErrNoPoint, queued, m.Seq)
	if queued == 0 {
		return nil, notKept
	}
	s, err := Reach(ctx, d.DB, m.Kind, m.ID, p)
	if err == nil && p.What == PointTime && s.Seq == queued && m.Seq > queued+1 {
		return nil, notKept
	}
	return s, err
}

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
		what += UnarchiveAdvice(ctx, r.StoredLog, r.head.Base)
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

// A Reversal describes what RevertTo would do.
type Reversal struct {
	Undone, Redone []savepoint.AnyRecord // latest first
	Head           savepoint.Head
	State          any // a *State[S]
}

// Preview implements Machine.Preview.
func Preview(b *core.Borrowed, p Point) (r Reversal, err error) {
	if err := b.Usable(); err != nil {
		return r, err
	}
	r.Head, r.State, err = preview(b.Ctx, b.Draft, p, func(rec savepoint.AnyRecord, undone bool) {
		if undone {
			r.Undone = append(r.Undone, rec)
		} else {
			r.Redone = append(r.Redone, rec)
		}
	})
	if err != nil {
		return Reversal{}, savepoint.Outward(revertError(b.Draft, p, err))
	}
	return r, nil
}

// preview implements [Machine.Preview], and returns the state at point p. It calls move for each
// move that reverting to p would undo (undone is true) or redo. Undos make the history a tree, so
// preview follows the branch of the current state and the branch of p back to where they meet.
func preview(ctx context.Context, d *core.Draft, p Point, move func(rec savepoint.AnyRecord, undone bool)) (h savepoint.Head, st any, err error) {
	k := d.Machine.Kind
	if !savepoint.KeepsEvents(k.Strategy) {
		return h, nil, fmt.Errorf("%w: a kind with strategy %s keeps no records", savepoint.ErrUnsupported, k.Strategy)
	}
	s, then, err := revertTarget(ctx, d, p)
	if err != nil {
		return h, nil, err
	}
	r := pointReaderOf(d, p)
	r.top, r.head = s.Stored.Seq, s.Latest
	for now := d.Seq; now != then; {
		later := &now
		if then > now {
			later = &then
		}
		seq, env, err := r.lastMove(ctx, *later)
		switch {
		case err != nil:
			return h, nil, err
		case seq < *later:
			*later = seq
			continue
		case seq <= r.head.Base:
			return h, nil, Compacted(ctx, r.StoredLog, r.head.Base)
		case !env.IsActivity(): // A migration has repeated a deletion.
			*later--
			continue
		}
		rec, err := readRecord(ctx, d, seq)
		if err != nil {
			return h, nil, err
		}
		move(rec, later == &now)
		*later--
	}
	h = core.PublicHead(k, d.Machine.ID, s.Seq, &s.Head)
	d.DB.RenamePhase(k, &h, &s.State)
	return h, s.State, nil
}

// readRecord returns a record of the draft's machine, whether it is stored or in the draft.
func readRecord(ctx context.Context, d *core.Draft, seq uint64) (savepoint.AnyRecord, error) {
	k, id := d.Machine.Kind, d.Machine.ID
	var b []byte
	var pos uint64
	if seq > d.Machine.Seq {
		b = bytes.Clone(d.Record(seq))
	} else {
		log := d.DB.LogOf(k, id)
		if _, err := log.Walk(ctx, machinelog.Records(seq-1, seq).Complete(), func(e *machinelog.Entry) error {
			if e.Err != nil {
				return log.Lost(e)
			}
			b, pos = bytes.Clone(e.Bytes), e.Pos
			return nil
		}); err != nil {
			return savepoint.AnyRecord{}, core.WrapEngineError(k, id, err)
		}
	}
	var env record.Envelope
	if err := env.Parse(b, nil); err != nil {
		return savepoint.AnyRecord{}, core.Corrupt(k, id, "event", seq, err)
	}
	env.Joint = env.Joint && seq <= d.Machine.Seq // In the draft it is only a guess.
	return (&core.Upcaster{Kind: k, ID: id}).Record(seq, pos, &env)
}

// AddRestored adds the record of a recovery or a RevertTo, which holds an earlier state and the
// report.
func AddRestored(ctx context.Context, d *core.Draft, s *core.RebuiltState, rep *report.Recover) error {
	r, err := timers.Resume(ctx, d, d.Machine.ID, s)
	if err != nil {
		return err
	}
	if rep.Seq < d.BeginRestore() { // Otherwise the record rep.Seq is in this draft, and is already resumed.
		rep.Paused = r.Paused
	}
	text, err := json.Marshal(rep)
	if err != nil {
		return err
	}
	env := d.Envelope(record.Replaced)
	env.Reason, env.Report = record.Restored, string(text)
	return timers.AddResumed(d, &env, r)
}

// ReportOf decodes the report in a record that a recovery or a RevertTo appended.
func ReportOf(env *record.Envelope) (rep report.Recover, err error) {
	env.Renew()
	err = json.Unmarshal([]byte(env.Report), &rep)
	return rep, err
}

// RestoredBy returns the report of the recovery or RevertTo that wrote an entry. ok is false for
// other entries, and if the report cannot be read.
func RestoredBy(e *machinelog.Entry) (rep report.Recover, ok bool) {
	if !e.Whole() || e.Record.Reason != record.Restored {
		return rep, false
	}
	rep, err := ReportOf(e.Record)
	return rep, err == nil
}
