package assembly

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
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/feature/erasure"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/recovery"
	"github.com/liap-tui/savepoint/internal/feature/registration"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/service/shardsocket"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Repairer implements [repair.Owner] for a database.
type Repairer struct{ DB *core.DB }

// NoticeCorrupt implements [repair.Owner].
func (b Repairer) NoticeCorrupt(ctx context.Context, errs ...error) { b.DB.NoticeCorrupt(ctx, errs...) }

// Repair executes the repairs of the command-line tool, whether the tool has opened the file or
// has asked a server through the admin socket.
func (b Repairer) Repair(ctx context.Context, q repair.Request) (r repair.Result, err error) {
	defer savepoint.Guard("a repair", &err) // An operator's slip must not end the server.
	switch q.Op {
	case repair.RecoverAll:
		return repairAll(ctx, b.DB, &q)
	case repair.RollBack:
		r.Prepared, err = migration.HandBack(ctx, b.DB, &q)
		return r, err
	case repair.Segment:
		r.Segment, err = lookUpSegment(ctx, b.DB, &q)
		return r, err
	case repair.ProveOwner:
		return r, shardsocket.Prove(ctx, b.DB.Notes)
	case repair.NextNotes:
		return repair.Result{
			Notes:   registration.NextNotes(b.DB),
			Pending: migration.PendingRollbacks(ctx, b.DB),
		}, nil
	}
	k := b.DB.Kinds.Find(b.DB.Kinds.FindOrStub(q.Kind).Name)
	if k == nil {
		return r, fmt.Errorf("%w: the server has not registered kind %.60q: try again if it is starting, and otherwise stop it first",
			savepoint.ErrUnsupported, q.Kind)
	}
	switch q.Op {
	case repair.Labeled:
		r.Labeled, err = lookUpLabel(ctx, b.DB, k, q.Label)
		return r, err
	case repair.Unarchive: // The state stays the same, so a game in memory is no obstacle.
		r.Unarchived, err = archiving.Unarchive(ctx, b.DB, k, q.ID)
		return r, err
	}
	r, err = repairMachine(ctx, b.DB, k, &q)
	r.Conflict = errors.Is(err, edit.ErrChanged) || (q.IfSeq != 0 && errors.Is(err, savepoint.ErrConflict))
	return r, err
}

// repairMachine executes a repair that concerns one machine of kind k.
func repairMachine(ctx context.Context, db *core.DB, k *core.Kind, q *repair.Request) (r repair.Result, err error) {
	if q.Writes() || q.Op == repair.Check {
		if err := checkRepair(k, q.Target()); err != nil {
			return r, err
		}
	}
	if takenOver(ctx, db, k, q.ID, q.Seen) {
		return r, erasure.ErrIDTaken
	}
	switch q.Op {
	case repair.Check:
		r.Game = erasure.StoredGame(ctx, db, k, q.ID)
	case repair.Sides:
		var split history.Split
		split, err = history.SplitBy(ctx, db, k, q.ID, q.IfSeq, 0)
		r.Joint, r.Others = split.Records, split.Others
	case repair.Set:
		if q.DryRun {
			return recovery.PreviewSet(ctx, db, k, q)
		}
		return recovery.SetFields(ctx, db, k, q)
	case repair.Recover:
		r.Recover, err = recovery.Recover(ctx, db, k, q.ID, recovery.Options{
			To:       repairPoint(q.Point),
			Partial:  q.Partial,
			TakeBack: q.TakeBack,
			IfSeq:    q.IfSeq,
			DryRun:   q.DryRun,
			Reason:   q.Reason,
			Actor:    q.Actor,
		})
	case repair.Fork:
		var h savepoint.Head
		opts := []savepoint.WriteOption{savepoint.By(q.Actor), savepoint.Because(q.Reason)}
		if h, err = history.Fork(ctx, db, k, q.ID, repairPoint(q.Point), q.NewID, opts); err == nil {
			r.Head, err = json.Marshal(&h)
		}
	case repair.Redact, repair.RedactEverywhere, repair.RedactAsPlayed:
		if err := erasure.CheckGame(ctx, db, k, q.ID, q.Game); err != nil {
			return r, err
		}
		r, err = erasure.Redact(ctx, db, k, q.ID, redactionOf(q))
	case repair.PreviewRedact:
		r, err = erasure.PreviewRedaction(ctx, db, k, q.ID, redactionOf(q))
	case repair.Purge:
		err = erasure.Purge(ctx, db, k, q.ID, q.Game)
	default:
		err = fmt.Errorf("%w: the server does not know the repair %.60q: use the command from its release, or stop it first",
			savepoint.ErrUnsupported, q.Op)
	}
	return r, err
}

// takenOver reports whether a new game of package keep has taken an ID after record seq, which the
// head does not show. It ignores records that cannot be read, so that corrupt games can be
// repaired.
func takenOver(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64) (taken bool) {
	if k.Patched == nil || seq == 0 {
		return false
	}
	_, _ = db.LogOf(k, id).Walk(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) error {
		taken = taken || (e.Record != nil && slices.Contains(e.Record.Tags, record.TagNewGame))
		return nil
	})
	return taken
}

// checkRepair returns an error if a repair would not reach a game that package keep has in memory.
func checkRepair(k *core.Kind, id string) error {
	if k.Patched == nil || k.Patched.CheckRepair == nil {
		return nil
	}
	return k.Patched.CheckRepair(id)
}

// repairAll runs RecoverAll, provided that every machine that it would change may be repaired.
func repairAll(ctx context.Context, db *core.DB, q *repair.Request) (r repair.Result, err error) {
	kinds, err := db.KindInfos(ctx)
	if err != nil {
		return r, err
	}
	for _, k := range kinds {
		if db.Kinds.Find(k.Name) == nil {
			r.Skipped = append(r.Skipped, k.Name)
		}
	}
	if q.Writes() {
		found, err := recovery.RecoverAll(ctx, db, recovery.AllOptions{DryRun: true, Workers: 1})
		if err != nil {
			return r, err
		}
		for _, m := range found.Failed {
			if err := checkRepair(db.Kinds.FindOrStub(m.Kind), m.ID); err != nil {
				return r, err
			}
		}
	}
	// One worker leaves the other processors to the players.
	rep, err := recovery.RecoverAll(ctx, db, recovery.AllOptions{Partial: q.Partial, AcceptReplays: q.AcceptReplays, DryRun: q.DryRun, Workers: 1})
	if err == nil {
		r.RecoverAll = *rep
	}
	return r, err
}

func repairPoint(p repair.Point) history.Point {
	switch {
	case p.BeforeError:
		return history.BeforeError()
	case !p.Time.IsZero():
		return history.AtTime(p.Time)
	case p.BySeq:
		return history.AtSeq(p.Seq)
	}
	return history.Latest()
}

// redactionOf returns the redaction that q asks for.
func redactionOf(q *repair.Request) erasure.Redaction {
	return erasure.Redaction{
		Seqs:       q.Seqs,
		Edit:       func(rec *savepoint.AnyRecord) error { return clearRecord(rec, &q.Redaction) },
		Everywhere: q.Redaction.Everywhere || q.Op == repair.RedactEverywhere,
		AsPlayed:   q.Redaction.AsPlayed,
	}
}

// clearRecord removes from rec what r specifies.
func clearRecord(rec *savepoint.AnyRecord, r *repair.Redaction) error {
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
		rec.Event, err = recovery.UnmarshalAs(reflect.TypeOf(rec.Event), b)
	}
	return err
}
