package savepoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Repair executes the repairs of the command-line tool, whether the tool has opened the file or
// has asked a server through the admin socket.
func (b bridged) Repair(ctx context.Context, q repair.Request) (r repair.Result, err error) {
	defer guard("a repair", &err) // An operator's slip must not end the server.
	switch q.Op {
	case repair.RecoverAll:
		return b.db.repairAll(ctx, &q)
	case repair.RollBack:
		r.Prepared, err = b.db.handBack(ctx, &q)
		return r, err
	case repair.Segment:
		r.Segment, err = b.db.lookUpSegment(ctx, &q)
		return r, err
	case repair.NextNotes:
		return repair.Result{Notes: b.db.kinds.nextNotes(), Pending: b.db.pendingRollbacks(ctx)}, nil
	}
	k := b.db.kinds.find(b.db.kinds.findOrStub(q.Kind).name)
	if k == nil {
		return r, fmt.Errorf("%w: the server has not registered kind %.60q: try again if it is starting, and otherwise stop it first", ErrUnsupported, q.Kind)
	}
	switch q.Op {
	case repair.Labeled:
		r.Labeled, err = b.db.lookUpLabel(ctx, k, q.Label)
		return r, err
	case repair.Unarchive: // The state stays the same, so a game in memory is no obstacle.
		r.Unarchived, err = b.db.unarchive(ctx, k, q.ID)
		return r, err
	}
	r, err = b.db.repairMachine(ctx, k, &q)
	r.Conflict = errors.Is(err, edit.ErrChanged) || (q.IfSeq != 0 && errors.Is(err, ErrConflict))
	return r, err
}

func (db *DB) repairMachine(ctx context.Context, k *kind, q *repair.Request) (r repair.Result, err error) {
	if q.Writes() || q.Op == repair.Check {
		if err := k.checkRepair(q.Target()); err != nil {
			return r, err
		}
	}
	if db.takenOver(ctx, k, q.ID, q.Seen) {
		return r, errIDTaken
	}
	switch q.Op {
	case repair.Check:
		r.Game = db.storedGame(ctx, k, q.ID)
	case repair.Set:
		if q.DryRun {
			return db.previewSet(ctx, k, q)
		}
		return db.setFields(ctx, k, q)
	case repair.Recover:
		r.Recover, err = db.recoverMachine(ctx, k, q.ID, RecoverOptions{To: repairPoint(q.Point), Partial: q.Partial,
			TakeBack: q.TakeBack, IfSeq: q.IfSeq, DryRun: q.DryRun, Reason: q.Reason, Actor: q.Actor})
	case repair.Fork:
		var h Head
		if h, err = db.fork(ctx, k, q.ID, repairPoint(q.Point), q.NewID, []WriteOption{By(q.Actor), Because(q.Reason)}); err == nil {
			r.Head, err = json.Marshal(&h)
		}
	case repair.Redact:
		if err := db.checkGame(ctx, k, q.ID, q.Game); err != nil {
			return r, err
		}
		err = db.redact(ctx, k, q.ID, redaction{seqs: q.Seqs, fn: func(rec *AnyRecord) error { return clearRecord(rec, &q.Redaction) }})
	case repair.Purge:
		err = db.purgeCompletely(ctx, k, q.ID, q.Game)
	default:
		err = fmt.Errorf("%w: the server does not know the repair %.60q: upgrade it, or stop it first", ErrUnsupported, q.Op)
	}
	return r, err
}

// takenOver reports whether a new game of package keep has taken an ID after record seq, which the
// head does not show. It ignores records that cannot be read, so that corrupt games can be repaired.
func (db *DB) takenOver(ctx context.Context, k *kind, id string, seq uint64) (taken bool) {
	if k.patched == nil || seq == 0 {
		return false
	}
	_, _ = db.logOf(k, id).Walk(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) error {
		taken = taken || (e.Record != nil && slices.Contains(e.Record.Tags, record.TagNewGame))
		return nil
	})
	return taken
}

// checkRepair returns an error if a repair would not reach a game that package keep has in memory.
func (k *kind) checkRepair(id string) error {
	if k.patched == nil || k.patched.CheckRepair == nil {
		return nil
	}
	return k.patched.CheckRepair(id)
}

// repairAll runs RecoverAll, provided that every machine that it would change may be repaired.
func (db *DB) repairAll(ctx context.Context, q *repair.Request) (r repair.Result, err error) {
	kinds, err := db.Kinds(ctx)
	if err != nil {
		return r, err
	}
	for _, k := range kinds {
		if db.kinds.find(k.Name) == nil {
			r.Skipped = append(r.Skipped, k.Name)
		}
	}
	if q.Writes() {
		found, err := db.RecoverAll(ctx, RecoverAllOptions{DryRun: true, Workers: 1})
		if err != nil {
			return r, err
		}
		for _, m := range found.Failed {
			if err := db.kinds.findOrStub(m.Kind).checkRepair(m.ID); err != nil {
				return r, err
			}
		}
	}
	// One worker leaves the other processors to the players.
	rep, err := db.RecoverAll(ctx, RecoverAllOptions{Partial: q.Partial, DryRun: q.DryRun, Workers: 1})
	if err == nil {
		r.RecoverAll = *rep
	}
	return r, err
}

func repairPoint(p repair.Point) Point {
	switch {
	case p.BeforeError:
		return BeforeError()
	case !p.Time.IsZero():
		return AtTime(p.Time)
	case p.BySeq:
		return AtSeq(p.Seq)
	}
	return Latest()
}

// clearRecord removes from rec what r specifies.
func clearRecord(rec *AnyRecord, r *repair.Redaction) error {
	if r.Actor {
		rec.Actor = ""
		rec.Because = ""
		rec.Cause = ""
		rec.Correlation = ""
		rec.Key = ""
		rec.Tags = nil
		rec.Error = ""
	}
	doc, err := codec.Normalize(rec.Event)
	if err != nil {
		return err
	}
	if err := r.Clear(rec.Name, doc); err != nil {
		return err
	}
	b, err := codec.Marshal(doc)
	if err == nil {
		rec.Event, err = unmarshalAs(reflect.TypeOf(rec.Event), b)
	}
	return err
}
