package history

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Reversal describes what RevertTo would do.
type Reversal struct {
	Undone, Redone []savepoint.AnyRecord // latest first
	Head           savepoint.Head
	State          any // a *State[S]
}

// Preview implements Machine.Preview: it returns what [RevertTo] would do, and changes nothing.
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

// preview returns the head and the state at point p. It calls move for each move that reverting to
// p would undo (undone is true) or redo. Undos make the history a tree, so preview follows the
// branch of the current state and the branch of p back to where they meet.
func preview(
	ctx context.Context, d *core.Draft, p Point, move func(rec savepoint.AnyRecord, undone bool),
) (h savepoint.Head, st any, err error) {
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
			return h, nil, archiving.CompactedError(ctx, r.StoredLog, r.head.Base)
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
	if err := CheckReturn(ctx, d, &d.Machine.Head, s); err != nil {
		return h, nil, err
	}
	h = core.PublicHead(k, d.Machine.ID, s.Seq, &s.Head)
	d.DB.RecomputePhase(k, &h, &s.State)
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
	rec, err := (&core.Upcaster{Kind: k, ID: id}).Record(seq, pos, &env)
	lacksOnlyEvent := k.NewerEvent(env.Name) != nil && rec.Version.Major <= k.Version.Major
	if err != nil && env.Recorded() && lacksOnlyEvent { // RevertTo does not need the event.
		rec.Event = k.Unchanged()
		return rec, nil
	}
	return rec, err
}
