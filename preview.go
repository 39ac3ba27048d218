package savepoint

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/record"
)

// A Reversal describes what [Machine.RevertTo] would do, so that a game can decide whether to allow
// an undo. It lists only moves: it omits the records of undos, redos and maintenance such as
// migrations.
type Reversal[S any] struct {
	// Undone lists the moves that would be reverted, latest first. For [BeforeLast] there is
	// exactly one. To decide whether a move may be undone, look at who made it (Meta.Actor),
	// whether it drew random numbers (Meta.Drew), and whether its transaction also wrote to another
	// machine (Meta.Joint).
	Undone []Record[S]
	// Redone lists the moves that would take effect again, latest first. For example, reverting to
	// [BeforeUndo] redoes the move that was last undone.
	Redone []Record[S]
	// To is the state that the machine would return to, with its phase. Kind.Resume, which adjusts
	// the deadlines in a restored state, has not been applied to it.
	To State[S]
}

// Preview returns what RevertTo(p) would do if it were called now, and changes nothing. The result
// belongs to the caller.
//
// Preview returns the same errors as [Machine.RevertTo]. Unlike an error from RevertTo, an error
// from Preview fails the Update only if the callback returns it. Under SnapshotOnly, which keeps no
// records, the error matches ErrUnsupported.
func (m *Machine[S]) Preview(p Point) (r Reversal[S], err error) {
	if err := m.usable(); err != nil {
		return r, err
	}
	head, st, err := m.draft.preview(m.ctx, p, func(rec AnyRecord, undone bool) {
		if undone {
			r.Undone = append(r.Undone, recordOf[S](rec))
		} else {
			r.Redone = append(r.Redone, recordOf[S](rec))
		}
	})
	if err != nil {
		return Reversal[S]{}, outward(m.draft.revertError(p, err))
	}
	r.To = State[S]{Head: head, Value: st.(*State[S]).Value}
	return r, nil
}

// preview implements [Machine.Preview], and returns the state at point p. It calls move for each
// move that reverting to p would undo (undone is true) or redo. Undos make the history a tree, so
// preview follows the branch of the current state and the branch of p back to where they meet.
func (d *draft) preview(ctx context.Context, p Point, move func(rec AnyRecord, undone bool)) (h Head, st any, err error) {
	k := d.m.kind
	if !k.strategy.keepsEvents() {
		return h, nil, fmt.Errorf("%w: a kind with strategy %s keeps no records", ErrUnsupported, k.strategy)
	}
	s, then, err := d.revertTarget(ctx, p)
	if err != nil {
		return h, nil, err
	}
	r := d.pointReader(p)
	r.top, r.head = s.stored.Seq, s.latest
	for now := d.seq; now != then; {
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
			return h, nil, r.compacted()
		case !env.IsActivity(): // A migration has repeated a deletion.
			*later--
			continue
		}
		rec, err := d.readRecord(ctx, seq)
		if err != nil {
			return h, nil, err
		}
		move(rec, later == &now)
		*later--
	}
	h = publicHead(k, d.m.id, s.seq, &s.head)
	d.db.renamePhase(k, &h, &s.st)
	return h, s.st, nil
}

// readRecord returns a record of the draft's machine, whether it is stored or in the draft.
func (d *draft) readRecord(ctx context.Context, seq uint64) (AnyRecord, error) {
	k, id := d.m.kind, d.m.id
	var b []byte
	var pos uint64
	if seq > d.m.seq {
		b = bytes.Clone(d.made.records[seq-d.m.seq-1])
	} else {
		log := d.db.logOf(k, id)
		if _, err := log.Walk(ctx, machinelog.Records(seq-1, seq).Complete(), func(e *machinelog.Entry) error {
			if e.Err != nil {
				return log.lost(e)
			}
			b, pos = bytes.Clone(e.Bytes), e.Pos
			return nil
		}); err != nil {
			return AnyRecord{}, wrapEngineError(k, id, err)
		}
	}
	var env record.Envelope
	if err := env.Parse(b, nil); err != nil {
		return AnyRecord{}, corrupt(k, id, "event", seq, err)
	}
	env.Joint = env.Joint && seq <= d.m.seq // In the draft it is only a guess.
	return (&upcaster{kind: k, id: id}).record(seq, pos, &env)
}
